package stream

// udp_batch.go receives and sends many datagrams in one system call. Datagrams that the kernel has
// coalesced (GRO) are split on arrival, so all other code sees single datagrams. Datagrams of the same
// session and size are coalesced again for sending (GSO). No payload is copied.

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	batchMessages = 64
	messageBytes  = 64 << 10
	controlBytes  = 64 // space for a local address and a segment size
	// Limits of one GSO message. Larger segments do not fit an Ethernet frame.
	segmentsMax, segmentBytesMax, segmentedBytesMax = 64, 1472, 65000
)

// batches pools the 4 MiB of buffers that a worker needs, so that an idle worker holds none.
var batches = sync.Pool{New: func() any { return newBatch() }}

// sockaddr is the kernel's sockaddr_in or sockaddr_in6.
type sockaddr [unix.SizeofSockaddrInet6]byte

func sockaddrOf(address netip.AddrPort) (a sockaddr) {
	ip, family, at := address.Addr(), uint16(unix.AF_INET), 4
	if ip.Is6() {
		family, at = unix.AF_INET6, 8
	}
	binary.NativeEndian.PutUint16(a[:], family)
	binary.BigEndian.PutUint16(a[2:], address.Port())
	copy(a[at:], ip.AsSlice())
	if ip.Zone() != "" {
		if link, err := net.InterfaceByName(ip.Zone()); err == nil { // otherwise connect fails
			binary.NativeEndian.PutUint32(a[24:], uint32(link.Index))
		}
	}
	return a
}

func (a *sockaddr) family() int { return int(binary.NativeEndian.Uint16(a[:])) }

func (a *sockaddr) addrPort() netip.AddrPort {
	ip := netip.AddrFrom4([4]byte(a[4:]))
	if a.family() == unix.AF_INET6 {
		ip = netip.AddrFrom16([16]byte(a[8:])).Unmap()
	}
	return netip.AddrPortFrom(ip, binary.BigEndian.Uint16(a[2:]))
}

// message is one result of recvmmsg: a datagram, or several coalesced ones from one sender.
type message struct {
	iov         unix.Iovec
	control     [controlBytes]byte
	from        sockaddr
	data        []byte
	segmentSize int        // the size of its datagrams; 0 if there is only one
	localAddr   netip.Addr // destination address, in the socket's family; only on wildcard listeners
}

// datagrams yields the datagrams of the message. An empty one is a datagram too.
func (m *message) datagrams(yield func([]byte) bool) {
	rest := m.data
	for ; m.segmentSize > 0 && len(rest) > m.segmentSize; rest = rest[m.segmentSize:] {
		if !yield(rest[:m.segmentSize]) {
			return
		}
	}
	yield(rest)
}

func (m *message) parseControl(control []byte) {
	m.segmentSize, m.localAddr = 0, netip.Addr{}
	for len(control) >= unix.SizeofCmsghdr {
		h, data, rest, err := unix.ParseOneSocketControlMessage(control)
		switch {
		case err != nil:
			return
		case h.Level == unix.SOL_UDP && h.Type == unix.UDP_GRO:
			m.segmentSize = int(binary.NativeEndian.Uint32(data))
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO:
			m.localAddr = netip.AddrFrom4([4]byte(data[4:]))
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO:
			m.localAddr = netip.AddrFrom16([16]byte(data))
		}
		control = rest
	}
}

// sourceControl returns the control message that makes m.localAddr the source address of replies.
func (m *message) sourceControl() []byte {
	switch {
	case m.localAddr.Is4():
		return unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: m.localAddr.As4()})
	case m.localAddr.Is6():
		return unix.PktInfo6(&unix.Inet6Pktinfo{Addr: m.localAddr.As16()})
	}
	return nil
}

// datagram is a datagram queued for sending.
type datagram struct {
	session              *udpSession
	proxyHeader, payload []byte // proxyHeader may be nil
}

func (d *datagram) size() int { return len(d.proxyHeader) + len(d.payload) }

type batch struct {
	inHeaders     [batchMessages]mmsghdr
	in            [batchMessages]message
	receivedCount int        // number of elements of in that are in use
	queue         []datagram // the payloads point into b.in

	outHeaders [batchMessages]mmsghdr
	out        [batchMessages]struct {
		datagrams []datagram
		iovs      []unix.Iovec
		control   [controlBytes]byte
	}
}

func newBatch() *batch {
	b := new(batch)
	for i := range b.in {
		m := &b.in[i]
		m.data = make([]byte, messageBytes)
		m.iov = iovec(m.data)
		b.inHeaders[i].Msghdr = unix.Msghdr{
			Iov: &m.iov, Iovlen: 1, Name: &m.from[0], Namelen: unix.SizeofSockaddrInet6, Control: &m.control[0], Controllen: controlBytes,
		}
	}
	return b
}

func iovec(b []byte) unix.Iovec { return unix.Iovec{Base: unsafe.SliceData(b), Len: uint64(len(b))} }

func (b *batch) full() bool { return b.receivedCount == batchMessages }

// receive reads messages into a batch that is not full. They are valid until flush.
func (b *batch) receive(fd int) ([]message, error) {
	first := b.receivedCount
	n, err := mmsg(unix.SYS_RECVMMSG, fd, b.inHeaders[first:])
	b.receivedCount += n
	for i := first; i < b.receivedCount; i++ {
		h, m := &b.inHeaders[i], &b.in[i]
		m.data = m.data[:h.bytes]
		m.parseControl(m.control[:h.Controllen])
		h.Namelen, h.Controllen = unix.SizeofSockaddrInet6, controlBytes // for the next call
	}
	return b.in[first:b.receivedCount], err
}

// flush sends the queue and empties the batch.
func (b *batch) flush(to direction, gso bool) {
	if to == ToEndpoint { // one call for each session's socket
		slices.SortStableFunc(b.queue, func(x, y datagram) int { return x.session.socket - y.session.socket })
	}
	b.send(b.queue, to, gso)
	clear(b.queue)
	b.queue, b.receivedCount = b.queue[:0], 0
}

// send sends the datagrams and reports each result to its session.
func (b *batch) send(queue []datagram, to direction, gso bool) {
	for len(queue) > 0 {
		fd, count := queue[0].session.socketFor(to), 0
		for rest := queue; len(rest) > 0 && count < batchMessages && rest[0].session.socketFor(to) == fd; count++ {
			n := 1
			if gso {
				n = gsoBatchLen(rest)
			}
			b.prepare(count, rest[:n], to)
			rest = rest[n:]
		}
		sent, err := mmsg(unix.SYS_SENDMMSG, fd, b.outHeaders[:count])
		for i := range max(sent, 1) { // an error applies to the first message
			joined := b.out[i].datagrams
			queue = queue[len(joined):]
			if len(joined) > 1 && (err == unix.EIO || err == unix.EINVAL || err == unix.EMSGSIZE) {
				b.send(joined, to, false) // the device or the path's MTU rules out GSO
			} else {
				joined[0].session.recordSend(to, joined, err)
			}
		}
	}
}

// gsoBatchLen returns how many datagrams at the start of a queue fit into one GSO message. They must
// have the same session and size, except that the last may be shorter.
func gsoBatchLen(queue []datagram) int {
	size := queue[0].size()
	if size == 0 || size > segmentBytesMax {
		return 1
	}
	n, most := 1, min(len(queue), segmentsMax, segmentedBytesMax/size)
	for n < most && queue[n].session == queue[0].session && queue[n-1].size() == size && 0 < queue[n].size() && queue[n].size() <= size {
		n++
	}
	return n
}

// prepare builds outgoing message i from the datagrams of one session.
func (b *batch) prepare(i int, datagrams []datagram, to direction) {
	out, h, u := &b.out[i], &b.outHeaders[i], datagrams[0].session
	out.datagrams, out.iovs = datagrams, out.iovs[:0]
	for _, d := range datagrams {
		if d.proxyHeader != nil {
			out.iovs = append(out.iovs, iovec(d.proxyHeader))
		}
		out.iovs = append(out.iovs, iovec(d.payload))
	}
	h.Msghdr = unix.Msghdr{Iov: &out.iovs[0], Iovlen: uint64(len(out.iovs)), Control: &out.control[0]}
	used := 0
	if to == ToClient {
		h.Name, h.Namelen = &u.replyTo[0], unix.SizeofSockaddrInet6
		used = copy(out.control[:], u.sourceControlMsg)
	}
	if len(datagrams) > 1 {
		*(*unix.Cmsghdr)(unsafe.Pointer(&out.control[used])) = unix.Cmsghdr{Len: uint64(unix.CmsgLen(2)), Level: unix.SOL_UDP, Type: unix.UDP_SEGMENT}
		binary.NativeEndian.PutUint16(out.control[used+unix.SizeofCmsghdr:], uint16(datagrams[0].size()))
		used += unix.CmsgSpace(2)
	}
	h.SetControllen(used)
}
