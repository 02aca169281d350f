package stream

// memory.go counts sessions toward the node's shares of memory, in which each stream is a group like an origin.

import (
	"net"

	"edgecdn/internal/share"
)

// What a session counts for apart from its socket buffers, with a quarter more for garbage.
const (
	udpSessionBytes = 2 << 10
	tcpSessionBytes = 20 << 10
	tlsSessionBytes = 80 << 10
)

// CountIn makes sessions count toward the shares of a node's memory. Call it before Bind and Apply.
func (p *Proxy) CountIn(memory share.NodeMemory) { p.memory = memory }

func (n *session) holder() share.Holder[string] {
	h := share.Holder[string]{Group: n.stream.group}
	if client := n.addresses.Client.Addr(); client.IsValid() {
		h.Client = share.ClientHash(client)
	}
	return h
}

// takeMemory counts the session until releaseMemory, unless its client or its stream holds its share.
func (n *session) takeMemory(cfg *settings) bool {
	bytes := tcpSessionBytes
	if n.frontend.transport == udp {
		bytes = udpSessionBytes
	} else if cfg.TLS {
		bytes = tlsSessionBytes
	}
	switch memory := n.stream.proxy.memory; {
	case memory == nil:
	case memory.Admit(n.holder(), bytes):
		n.memoryBytes = bytes
	default:
		return n.stream.refuse(refusedResources)
	}
	return true
}

func (n *session) releaseMemory() {
	if n.memoryBytes > 0 {
		n.stream.proxy.memory.Release(n.holder(), n.memoryBytes)
	}
}

// countBuffers makes the buffers of both connections count until the session closes.
func (t *tcpSession) countBuffers() {
	memory := t.stream.proxy.memory
	for i, c := range t.conns() {
		if socket := rawConn(c); socket != nil && memory != nil {
			t.buffers[i] = memory.NewSocket(socket, t)
			t.buffers[i].Begin(t.holder())
		}
	}
}

// conns returns the raw connections, in the order of buffers.
func (t *tcpSession) conns() [2]net.Conn { return [...]net.Conn{t.socket, t.endpoint} }

// Abort implements share.Aborter. The copiers then fail, and close the session.
func (t *tcpSession) Abort() {
	t.outgrewShare.Store(true)
	for _, c := range t.conns() {
		reset(c)
	}
}
