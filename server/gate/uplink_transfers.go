package gate

// uplink_transfers.go reads how many bytes the clients on the internet have received.

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"edgecdn/internal/share"
)

const (
	// wireBits is what a delivered byte takes of the link, with the headers of its packet.
	wireBits = 8 * 1.05
	// A connection is loading while it receives data within loadingTime of its start, so long downloads keep nobody
	// out. It is slow once it has done so in more than slowSamples.
	loadingTime = 10 * time.Second
	slowSamples = 4
	// A connection that has received nothing for idleTime is in only one of idleSamples: each costs a system call.
	idleTime    = 10 * time.Second
	idleSamples = 16
)

// sharedAddresses (RFC 6598) are private too. Container networks and VPNs use them.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

func isPublic(client netip.Addr) bool {
	client = client.Unmap()
	return client.IsGlobalUnicast() && !client.IsPrivate() && !sharedAddresses.Contains(client)
}

// Transfer is a connection that counts toward the uplink.
type Transfer struct {
	client    uint64 // see share.ClientHash
	began     time.Time
	delivered func() uint64
	ended     atomic.Bool
	atEnd     atomic.Uint64 // the last result of delivered; set before ended

	// Only transfers.read uses these.
	counted            uint64
	busySamples        int
	lastBusy, lastRead time.Time
}

// CountTransfer counts a connection to the address local toward the uplink. It returns nil if the connection does not
// use the uplink, or limits.bandwidth is not set. delivered returns the bytes so far, or 0 if it cannot tell.
func (r *Connections) CountTransfer(client, local netip.Addr, delivered func() uint64) *Transfer {
	u := r.uplink.Load()
	if u == nil || !isPublic(client) || client == local {
		return nil
	}
	now := time.Now()
	t := &Transfer{client: share.ClientHash(client), began: now, delivered: delivered, lastBusy: now, lastRead: now}
	u.transfers.mu.Lock()
	defer u.transfers.mu.Unlock()
	u.transfers.added = append(u.transfers.added, t)
	return t
}

// End counts the last bytes, so call it before the socket is closed. It is idempotent, and t may be nil.
func (t *Transfer) End() {
	if t != nil && !t.ended.Load() {
		t.atEnd.CompareAndSwap(0, t.delivered())
		t.ended.Store(true)
	}
}

// DeliveredBytes returns how many bytes the client of a TCP connection has acknowledged, or 0 if it is closed.
// Selective acknowledgements count, or the bytes behind a lost packet would all seem to arrive at once.
func DeliveredBytes(c net.Conn) (n uint64) {
	tcp := UnderlyingTCP(c)
	if tcp == nil {
		return 0
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}
	_ = socket.Control(func(fd uintptr) { n = acknowledgedBytes(fd) }) // fails if it is closed
	return n
}

// acknowledgedBytes does without unix.GetsockoptTCPInfo, whose results would be most of an idle node's garbage.
func acknowledgedBytes(fd uintptr) uint64 {
	var info unix.TCPInfo
	size := uint32(unix.SizeofTCPInfo)
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_TCP, unix.TCP_INFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return 0
	}
	return info.Bytes_acked + uint64(info.Sacked)*uint64(info.Snd_mss)
}

// transfers holds the open connections, and those that have ended since the last sample.
type transfers struct {
	mu    sync.Mutex
	added []*Transfer

	// Only read uses these.
	all     []*Transfer
	samples uint64
}

// flow is what a client has received since its connections were last read.
type flow struct {
	bits, rate    float64
	loading, slow bool
}

// loadingClients counts the clients that are loading, and those of them that are slow.
type loadingClients struct{ all, slow int }

// read takes a sample, elapsed after the previous one.
func (s *transfers) read(now time.Time, elapsed time.Duration) (sum traffic, loading loadingClients) {
	for _, f := range s.readFlows(now) {
		need := f.bits / elapsed.Seconds() * min(float64(enoughRate)/f.rate, 1)
		sum.delivered += f.rate
		sum.needed += need
		if f.rate < float64(enoughRate) {
			sum.lacking += need
		}
		if f.loading {
			loading.all++
		}
		if f.slow {
			loading.slow++
		}
	}
	return sum, loading
}

// readFlows returns the flows of the clients that have received something, and drops the connections that have ended.
func (s *transfers) readFlows(now time.Time) map[uint64]flow {
	s.mu.Lock()
	added := s.added
	s.added = nil
	s.mu.Unlock()
	s.samples++

	flows := map[uint64]flow{}
	s.all = slices.DeleteFunc(append(s.all, added...), func(t *Transfer) bool {
		ended := t.ended.Load()
		hasTurn := (s.samples+t.client)%idleSamples == 0
		if ended || hasTurn || now.Sub(t.lastBusy) <= idleTime {
			t.addTo(flows, now, ended)
		}
		return ended
	})
	return flows
}

// addTo adds the connection's new bytes to the flow of its client. Their rate is taken over the time since the
// connection was last read. Idleness or a pause of the process, even within a sample, can make that long.
func (t *Transfer) addTo(flows map[uint64]flow, now time.Time, ended bool) {
	since := t.lastRead
	t.lastRead = time.Now()
	total := t.atEnd.Load()
	if !ended {
		total = t.delivered()
	}
	if total <= t.counted {
		return
	}
	bits := float64(total-t.counted) * wireBits
	t.counted = total
	t.lastBusy = now
	t.busySamples++

	f := flows[t.client]
	f.bits += bits
	f.rate += bits / max(time.Since(since), uplinkInterval).Seconds()
	if !ended && now.Sub(t.began) < loadingTime {
		f.loading = true
		f.slow = f.slow || t.busySamples > slowSamples
	}
	flows[t.client] = f
}
