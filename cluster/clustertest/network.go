// Package clustertest connects the nodes of a test in memory. It works in a synctest bubble.
package clustertest

import (
	"context"
	"errors"
	"net"
	"sync"

	"edgecdn/cluster"
)

var errRefused = errors.New("connection refused")

// Network is a set of nodes. The zero value is ready to use.
type Network struct {
	mu        sync.Mutex
	listeners map[endpoint]*listener
	blocked   func(from, to string) bool
	links     []link
}

type endpoint struct{ node, alpn string }

type link struct {
	from, to string
	conn     net.Conn
}

// Node returns the network as the named node sees it. Dialing a node that has never listened
// for a protocol fails with cluster.ErrUnsupported. A restarted node may listen again.
func (n *Network) Node(name string) cluster.Network { return node{n, name} }

// Partition closes and refuses the connections for which blocked returns true. It replaces
// the previous partition; nil heals the network.
func (n *Network) Partition(blocked func(from, to string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked = blocked
	for _, l := range n.links {
		if blocked != nil && blocked(l.from, l.to) {
			l.conn.Close()
		}
	}
}

type node struct {
	*Network
	name string
}

func (n node) Listen(alpn string) net.Listener {
	l := &listener{addr: cluster.NodeAddr(n.name), conns: make(chan net.Conn), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners == nil {
		n.listeners = map[endpoint]*listener{}
	}
	n.listeners[endpoint{n.name, alpn}] = l
	return l
}

func (n node) Dial(ctx context.Context, to, alpn string) (net.Conn, error) {
	near, far := net.Pipe()
	n.mu.Lock()
	l, blocked := n.listeners[endpoint{to, alpn}], n.blocked != nil && n.blocked(n.name, to)
	n.links = append(n.links, link{n.name, to, near})
	n.mu.Unlock()
	if blocked {
		return nil, errRefused
	}
	if l == nil {
		return nil, cluster.ErrUnsupported
	}
	select {
	case l.conns <- conn{far, cluster.NodeAddr(n.name)}:
		return conn{near, l.addr}, nil
	case <-l.closed:
		return nil, errRefused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type conn struct {
	net.Conn
	remote net.Addr
}

func (c conn) RemoteAddr() net.Addr { return c.remote }

type listener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }
