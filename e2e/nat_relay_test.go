package e2e

import (
	"bytes"
	"net"
	"sync"
	"testing"
)

// natRelay forwards UDP between a QUIC client and a node, like a home router. It can switch to another
// outside port without the client noticing, and hold back the node's packets.
// Each client needs its own relay, because all replies go to the latest sender.
type natRelay struct {
	clientConn *net.UDPConn // towards the client
	target     *net.UDPAddr
	goroutines sync.WaitGroup

	mu              sync.Mutex
	nodeConn        *net.UDPConn // towards the node
	client          *net.UDPAddr
	heldPackets     [][]byte
	holdingPackets  bool
	recordedPackets [][]byte // the client's, while the node's were held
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
	r := &natRelay{clientConn: front, target: to}
	r.rebind(t)
	r.goroutines.Go(r.forward)
	t.Cleanup(func() {
		front.Close()
		r.mu.Lock()
		r.nodeConn.Close()
		r.mu.Unlock()
		r.goroutines.Wait()
	})
	return r
}

func (r *natRelay) address() string { return r.clientConn.LocalAddr().String() }

// rebind switches to a new outside port. Packets in flight to the old port are lost.
func (r *natRelay) rebind(t *testing.T) {
	t.Helper()
	back, err := net.DialUDP("udp", nil, r.target)
	if err != nil {
		t.Fatal(err)
	}
	r.mu.Lock()
	old := r.nodeConn
	r.nodeConn = back
	r.mu.Unlock()
	if old != nil {
		old.Close()
	}
	r.goroutines.Go(func() { r.forwardReplies(back) })
}

// forward sends the client's packets to the node. Write errors are treated as packet loss.
func (r *natRelay) forward() {
	buf := make([]byte, 2048)
	for {
		n, from, err := r.clientConn.ReadFromUDP(buf)
		if err != nil {
			return
		}
		r.mu.Lock()
		r.client = from
		if r.holdingPackets {
			r.recordedPackets = append(r.recordedPackets, bytes.Clone(buf[:n]))
		}
		r.nodeConn.Write(buf[:n])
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
		if r.holdingPackets {
			r.heldPackets = append(r.heldPackets, buf[:n])
		} else {
			r.clientConn.WriteToUDP(buf[:n], r.client)
		}
		r.mu.Unlock()
	}
}

// holdPackets buffers the node's packets until releasePackets is called.
func (r *natRelay) holdPackets() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holdingPackets = true
}

func (r *natRelay) releasePackets() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holdingPackets = false
	for _, b := range r.heldPackets {
		r.clientConn.WriteToUDP(b, r.client)
	}
	r.heldPackets = nil
}

// replay sends the recorded packets to the node again, from another port.
func (r *natRelay) replay(t *testing.T) {
	t.Helper()
	r.holdPackets()
	r.rebind(t)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.recordedPackets {
		r.nodeConn.Write(b)
	}
}
