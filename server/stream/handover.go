package stream

// handover.go passes the listeners to the new process during a restart.

import (
	"strings"

	"golang.org/x/sys/unix"

	"edgecdn/internal/listen"
)

func (f frontend) socketKey() listen.Key {
	owner := strings.TrimSpace("streams " + f.name)
	if f.transport == udp {
		return listen.UDP(owner, f.address.String())
	}
	return listen.TCP(owner, f.address.String())
}

// Bind opens the listeners of configs, but reads from none until Apply. Another process may be serving them.
func (p *Proxy) Bind(configs map[string]Config) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bind(configs)
}

// HandOver leaves new connections and all datagrams from clients to another process that has the
// same sockets. TCP sessions and replies from UDP endpoints continue until Shutdown.
func (p *Proxy) HandOver() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.listeners {
		l.handOver()
	}
}

func (l *tcpListener) handOver() { l.close() }

func (l *udpListener) handOver() {
	for _, w := range l.workers {
		_ = unix.EpollCtl(w.epoll, unix.EPOLL_CTL_DEL, w.socket, nil) // both descriptors are open while l is in p.listeners
	}
}

// control implements listen.Control for the worker's socket. The socket is closed after epollFile, so
// it stays valid while f runs.
func (w *udpWorker) control(f func(fd uintptr)) error {
	epoll, err := w.epollFile.SyscallConn()
	if err != nil {
		return err
	}
	return epoll.Control(func(uintptr) { f(uintptr(w.socket)) })
}
