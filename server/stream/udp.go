package stream

// udp.go opens the UDP sockets: the listener's, and one per session to its endpoint.

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/machine"
)

// Requested socket buffer sizes; net.core.rmem_max and wmem_max cap them.
const listenerBufferBytes, sessionBufferBytes = 4 << 20, 1 << 20

// udpListener has a socket for each worker. The kernel sends all datagrams of one client
// address and port to the same socket (SO_REUSEPORT).
type udpListener struct {
	key             frontend
	boundAddress    netip.AddrPort
	supportsOffload bool // the kernel supports GRO and GSO
	workers         []*udpWorker
	stream          atomic.Pointer[stream]
}

func (p *Proxy) listenUDP(key frontend) (listener, error) {
	l := &udpListener{key: key, boundAddress: key.address}
	for range max(p.udpWorkers, p.sockets.InheritedCount(key.socketKey())) {
		if err := l.addWorker(p); err != nil {
			l.close()
			return nil, err
		}
	}
	return l, nil
}

func (l *udpListener) addWorker(p *Proxy) error {
	config := net.ListenConfig{Control: func(network, _ string, c syscall.RawConn) (err error) {
		failed := c.Control(func(fd uintptr) { err = l.setOptions(int(fd), network) })
		return errors.Join(failed, os.NewSyscallError("setsockopt", err))
	}}
	conn, err := p.sockets.ListenPacket(l.key.socketKey(), func() (net.PacketConn, error) { return config.ListenPacket(p.ctx, "udp", l.boundAddress.String()) })
	if err != nil {
		return err
	}
	defer conn.Close() // the worker gets a duplicate, which Go's poller does not watch
	l.boundAddress = unmap(conn.LocalAddr().(*net.UDPAddr).AddrPort())
	var socket int
	failed := rawConn(conn.(net.Conn)).Control(func(fd uintptr) {
		l.supportsOffload = tuneForBulk(int(fd), listenerBufferBytes)
		if err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1); err == nil {
			socket, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
		}
	})
	if err := errors.Join(failed, err); err != nil {
		return err
	}
	w, err := newUDPWorker(l, socket)
	if err != nil {
		return errors.Join(err, unix.Close(socket))
	}
	p.sockets.TrackControl(l.key.socketKey(), w.control)
	l.workers = append(l.workers, w)
	return nil
}

// setOptions runs before the bind. The first socket binds without SO_REUSEPORT, so that
// an address in use is an error.
func (l *udpListener) setOptions(fd int, network string) error {
	err := errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BROADCAST, 0),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, min(len(l.workers), 1)))
	switch { // replies must come from the address that the client sent to
	case err != nil || !l.boundAddress.Addr().IsUnspecified():
		return err
	case network == "udp4":
		return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_PKTINFO, 1)
	}
	return unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1)
}

// tuneForBulk enlarges a socket's buffers and enables GRO. It reports whether GRO is supported.
func tuneForBulk(fd, bytes int) bool {
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, bytes) // the default size works too
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, bytes)
	return unix.SetsockoptInt(fd, unix.SOL_UDP, unix.UDP_GRO, 1) == nil
}

func (l *udpListener) address() string { return l.boundAddress.String() }

func (l *udpListener) assign(s *stream) {
	if l.stream.Swap(s) == nil {
		for _, w := range l.workers {
			s.proxy.goroutines.Go(w.serve)
		}
	}
}

func (l *udpListener) sweep(now time.Time) (busy bool) {
	for _, w := range l.workers {
		busy = w.sweep(now) || busy
	}
	return busy
}

func (l *udpListener) close() {
	for _, w := range l.workers {
		w.close()
	}
}

// dialUDP returns a connected socket, which receives datagrams only from that address.
func dialUDP(to netip.AddrPort) (int, error) {
	address := sockaddrOf(to)
	fd, err := unix.Socket(address.family(), unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, os.NewSyscallError("socket", err)
	}
	if machine.FileIsReserved(uintptr(fd)) {
		closeFD(fd)
		return 0, os.NewSyscallError("socket", unix.EMFILE)
	}
	if err := connectUDP(fd, &address); err != nil {
		if err == unix.EAGAIN { // no free port; pool.IsLocalExhaustion expects TCP's errno for that
			err = unix.EADDRNOTAVAIL
		}
		return 0, errors.Join(os.NewSyscallError("connect", err), unix.Close(fd))
	}
	return fd, nil
}
