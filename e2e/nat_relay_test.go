package e2e

import (
	"net"
	"sync"
	"testing"
)

// natRelay forwards UDP between a QUIC client and a node, like a home router. It can switch to another
// outside port without the client noticing, and hold back the node's packets.
type natRelay struct {
	front   *net.UDPConn // towards the client
	target  *net.UDPAddr
	running sync.WaitGroup

	mu      sync.Mutex
	back    *net.UDPConn // towards the node
	client  *net.UDPAddr
	held    [][]byte
	holding bool
}

func newNATRelay(t *testing.T, target string) *natRelay {
	t.Helper()
	to, err := net.ResolveUDPAddr("udp", target)
	if err != nil {
		t.Fatal(err)
	}
	front, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	r := &natRelay{front: front, target: to}
	r.rebind(t)
	r.running.Go(r.forward)
	t.Cleanup(func() {
		front.Close()
		r.mu.Lock()
		r.back.Close()
		r.mu.Unlock()
		r.running.Wait()
	})
	return r
}

func (r *natRelay) address() string { return r.front.LocalAddr().String() }

// rebind switches to a new outside port. Packets in flight to the old port are lost.
func (r *natRelay) rebind(t *testing.T) {
	t.Helper()
	back, err := net.DialUDP("udp", nil, r.target)
	if err != nil {
		t.Fatal(err)
	}
	r.mu.Lock()
	old := r.back
	r.back = back
	r.mu.Unlock()
	if old != nil {
		old.Close()
	}
	r.running.Go(func() { r.forwardReplies(back) })
}

// forward sends the client's packets to the node. Write errors are treated as packet loss.
func (r *natRelay) forward() {
	buf := make([]byte, 2048)
	for {
		n, from, err := r.front.ReadFromUDP(buf)
		if err != nil {
			return
		}
		r.mu.Lock()
		r.client = from
		r.back.Write(buf[:n])
		r.mu.Unlock()
	}
}

func (r *natRelay) forwardReplies(back *net.UDPConn) {
	for {
		buf := make([]byte, 2048)
		n, err := back.Read(buf)
		if err != nil {
			return
		}
		r.mu.Lock()
		if r.holding {
			r.held = append(r.held, buf[:n])
		} else {
			r.front.WriteToUDP(buf[:n], r.client)
		}
		r.mu.Unlock()
	}
}

// hold buffers the node's packets until release is called.
func (r *natRelay) hold() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holding = true
}

func (r *natRelay) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holding = false
	for _, b := range r.held {
		r.front.WriteToUDP(b, r.client)
	}
	r.held = nil
}
