package grant

// socket.go limits the kernel's buffers of a TCP connection that carries one transfer at a time.

import (
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// The sizes of a receive buffer. The first is the kernel's default. Up to half of a buffer is the kernel's overhead.
	receiveBytesMin, receiveBytesMax = 2 * SmallWindow, 16 << 20
	// socketSampleMin is more than the buffers of a slow receiver take at once.
	socketSampleMin = 256 << 10
	// A first grant makes a buffer burstFactor times as large as the current burst, up to firstBufferBytes. That keeps it
	// ahead of TCP's slow start, and gives nothing to a connection that only carries short messages.
	burstFactor, firstBufferBytes = 8, 2 << 20
)

// Socket is the two buffers of a connection. What has been announced or written cannot be taken back, so their grants
// last until Close. The zero value does nothing before Open, and is safe for concurrent use.
type Socket struct {
	mu            sync.Mutex
	raw           syscall.RawConn // nil before Open
	isClosed      bool
	receive, send socketBuffer
}

type socketBuffer struct {
	Window
	burst sample
}

// Open stops the kernel from enlarging raw's buffers. Only the first call has an effect, and none if l or raw is nil.
//
// The send buffer is limited to its unsent bytes. Bytes in flight do not count, so that limits no link. Without the limit,
// the kernel would take megabytes at once, and every receiver would look fast.
func (s *Socket) Open(l *Ledger, h Holder, raw syscall.RawConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l == nil || raw == nil || s.raw != nil || s.isClosed {
		return
	}
	s.raw = raw
	if s.set(unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT, SmallWindow) != nil {
		return // a unix socket, whose buffers do not grow
	}
	s.send.Window = NewWindow(l, h, SmallWindow, firstBufferBytes)
	if s.set(unix.SOL_SOCKET, unix.SO_BUF_LOCK, unix.SOCK_RCVBUF_LOCK) == nil { // see CanLockBuffers
		s.receive.Window = NewWindow(l, h, receiveBytesMin, receiveBytesMax)
	}
}

// CanLockBuffers reports whether the kernel lets a Socket limit its receive buffer. Linux does from 5.14 on.
func CanLockBuffers() bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return true // the option is not the reason
	}
	defer unix.Close(fd)
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, unix.SOCK_RCVBUF_LOCK) == nil
}

// Received is called after n bytes have been read, outside the callbacks of a syscall.RawConn.
func (s *Socket) Received(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receive.startBurst(n)+s.receive.consume(n, socketSampleMin, s.fourRoundTrips) == 0 {
		return
	}
	// SO_RCVBUF stops at net.core.rmem_max, which is usually 208 KiB. SO_RCVLOWAT enlarges the buffer up to tcp_rmem.
	// These calls fail only if the socket is closed.
	_ = s.set(unix.SOL_SOCKET, unix.SO_BUF_LOCK, 0)
	_ = s.set(unix.SOL_SOCKET, unix.SO_RCVLOWAT, s.receive.size/2)
	_ = s.set(unix.SOL_SOCKET, unix.SO_RCVLOWAT, 1)
	_ = s.set(unix.SOL_SOCKET, unix.SO_BUF_LOCK, unix.SOCK_RCVBUF_LOCK)
}

// WillSend is called before n bytes are written. A larger send buffer saves only CPU time, so it gets only first grants.
func (s *Socket) WillSend(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.send.startBurst(n) > 0 {
		_ = s.set(unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT, s.send.size) // fails only if the socket is closed
	}
}

// startBurst records n bytes, and makes a first grant if the burst of which they are part fills half of the buffer.
func (b *socketBuffer) startBurst(n int) (growth int) {
	if !b.mayStart(firstBufferBytes) {
		return 0
	}
	if time.Since(b.burst.since) > streamPeriod {
		b.burst = sample{since: time.Now()}
	}
	if b.burst.bytes += n; b.burst.bytes <= b.size/2 {
		return 0
	}
	return b.Start(min(burstFactor*b.burst.bytes, firstBufferBytes))
}

func (s *Socket) fourRoundTrips() (d time.Duration) {
	_ = s.raw.Control(func(fd uintptr) { // a closed socket does not grow
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO); err == nil {
			d = 4 * time.Duration(info.Rtt) * time.Microsecond
		}
	})
	return d
}

func (s *Socket) set(level, option, value int) (err error) {
	if closed := s.raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, value) }); closed != nil {
		return closed
	}
	return err
}

// Close returns the grants. It does not close the connection.
func (s *Socket) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isClosed = true
	s.receive.Close()
	s.send.Close()
}
