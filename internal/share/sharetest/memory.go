// Package sharetest has a share.NodeMemory that records what is counted in it.
package sharetest

import (
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"edgecdn/internal/share"
)

// Memory records admissions and sockets, but no windows. The zero value admits everything.
type Memory struct {
	share.Memory
	// IsFull makes Admit refuse.
	IsFull atomic.Bool

	mu      sync.Mutex
	held    map[share.Holder[string]]int
	sockets []*Socket
}

// Admit implements share.Admitter.
func (m *Memory) Admit(h share.Holder[string], bytes int) bool {
	if m.IsFull.Load() {
		return false
	}
	m.Release(h, -bytes)
	return true
}

// Release implements share.Admitter.
func (m *Memory) Release(h share.Holder[string], bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held == nil {
		m.held = map[share.Holder[string]]int{}
	}
	if m.held[h] -= bytes; m.held[h] == 0 {
		delete(m.held, h)
	}
}

// Held returns the bytes that have been admitted and not released.
func (m *Memory) Held() map[share.Holder[string]]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.held)
}

// NewSocket implements share.Sockets.
func (m *Memory) NewSocket(_ syscall.RawConn, conn share.Aborter) share.Socket {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &Socket{Aborter: conn}
	m.sockets = append(m.sockets, s)
	return s
}

// Sockets returns all sockets so far, oldest first.
func (m *Memory) Sockets() []*Socket {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.sockets)
}

// Socket is the count of one connection. Abort ends the connection, as a share would.
type Socket struct {
	share.Aborter
	Holder            atomic.Pointer[share.Holder[string]] // of the latest transfer
	Moved             atomic.Int64
	IsInUse, IsClosed atomic.Bool
}

// Begin implements share.Socket.
func (s *Socket) Begin(h share.Holder[string]) {
	s.Holder.Store(&h)
	s.IsInUse.Store(true)
}

// Move implements share.Socket.
func (s *Socket) Move(bytes int) { s.Moved.Add(int64(bytes)) }

// End implements share.Socket.
func (s *Socket) End() { s.IsInUse.Store(false) }

// Close implements share.Socket.
func (s *Socket) Close() { s.IsClosed.Store(true) }

// CloseConn implements share.Socket.
func (s *Socket) CloseConn(conn io.Closer) error {
	defer s.Close()
	return conn.Close()
}
