// Package link emulates a wide-area link between two network namespaces, packet by
// packet: delay, a rate, a drop-tail queue and seeded loss. It requires root and ip(8).
//
// The last byte of the near host's address selects one of 254 lanes. Each has its own queue and loss pattern,
// so trials can run concurrently.
package link

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// The addresses of the hosts, from the benchmark range of RFC 2544. NearAddress is lane 1.
const (
	NearAddress = "198.18.0.1"
	FarAddress  = "198.19.0.1"
)

// inFlightMax limits the packets in one direction of a lane: 1 Gbit/s for 390 ms.
const inFlightMax = 1 << 15

// LaneAddress returns the near host's address for lane n.
func LaneAddress(n byte) net.IP { return net.IPv4(198, 18, 0, n) }

// VisitorAddress returns an address of the near host for visitor n. Visitors use the lanes in turn.
func VisitorAddress(n int) net.IP {
	const lanes = 254
	return net.IPv4(198, 18, byte(n/lanes), byte(1+n%lanes))
}

// Profile describes a link, which is the same in both directions.
type Profile struct {
	RoundTrip time.Duration
	Mbits     float64
	Queue     time.Duration // a packet that would wait longer is dropped
	Loss      float64       // the fraction of packets that are lost at random
	BBR       bool          // TCP defaults to BBR instead of CUBIC
	Shared    bool          // all lanes are one, like the uplink of the far host
	// InitialWindow is the number of packets that TCP sends before the first acknowledgement. 0 is Linux's default, 10.
	InitialWindow int
}

// route returns the end of an ip(8) command for a route over the link.
func (p Profile) route() string {
	controller := "cubic"
	if p.BBR {
		controller = "bbr"
	}
	return fmt.Sprintf(" dev wan congctl %s initcwnd %d\n", controller, p.InitialWindow)
}

func (p Profile) transmitTime(size float64) time.Duration {
	return time.Duration(size * 8 / p.Mbits * float64(time.Microsecond))
}

// MinTime returns the minimum time needed for the given number of round trips plus size bytes of TCP
// payload.
func (p Profile) MinTime(roundTrips int, size int64) time.Duration {
	return time.Duration(roundTrips)*p.RoundTrip + p.transmitTime(float64(size)*1500/1448)
}

// Link connects two hosts, which have no other network access.
type Link struct {
	Near, Far Host
	profile   Profile
	wg        sync.WaitGroup
}

// New creates the hosts and starts forwarding packets between them.
func New(p Profile) (*Link, error) {
	l, route := &Link{profile: p}, p.route()
	if err := errors.Join(
		l.Near.create("addr add "+NearAddress+" dev wan\nroute add local 198.18.0.0/16 dev lo\nroute add "+FarAddress+route),
		l.Far.create("addr add "+FarAddress+" dev wan\nroute add 198.18.0.0/16"+route),
	); err != nil {
		l.Close()
		return nil, err
	}
	const source, destination = 15, 19 // offsets of each address's last byte in an IPv4 header
	l.wg.Go(func() { l.forward(&l.Near, &l.Far, source) })
	l.wg.Go(func() { l.forward(&l.Far, &l.Near, destination) })
	return l, nil
}

// SetDefaultLane chooses the lane of programs on the near host that bind no address. It is lane 1 at first.
func (l *Link) SetDefaultLane(n byte) error {
	return l.Near.Do(func() error {
		return runIP(fmt.Sprintf("addr replace %[1]s dev wan\nroute replace %[2]s src %[1]s%[3]s", LaneAddress(n), FarAddress, l.profile.route()))
	})
}

// Close removes the link. Each namespace exists until its last process and socket are gone.
func (l *Link) Close() {
	for _, h := range []*Host{&l.Near, &l.Far} {
		h.device.Close()
		h.namespace.Close()
	}
	l.wg.Wait()
}

type packet struct {
	arrival time.Time
	bytes   []byte
}

// lane holds the queue and loss state for one direction of a lane.
type lane struct {
	busyUntil time.Time
	sent      int
	random    *rand.Rand
	inFlight  chan packet
}

// admit returns a packet's arrival time, or false if the packet is dropped.
func (l *lane) admit(p Profile, now time.Time, size int) (time.Time, bool) {
	wait := max(l.busyUntil.Sub(now), 0)
	if wait > p.Queue {
		return time.Time{}, false
	}
	l.busyUntil = now.Add(wait + p.transmitTime(float64(size)))
	l.sent++
	// The first two packets are exempt from random loss: a lost SYN costs a second, whatever the server
	// does.
	return l.busyUntil.Add(p.RoundTrip / 2), l.sent <= 2 || l.random.Float64() >= p.Loss
}

func (l *Link) forward(from, to *Host, laneOffset int) {
	lanes, buffer := map[byte]*lane{}, make([]byte, 2048)
	for {
		n, err := from.device.Read(buffer)
		if err != nil {
			break
		}
		if n < 20 || buffer[0]>>4 != 4 {
			continue
		}
		number := buffer[laneOffset]
		if l.profile.Shared {
			number = 1
		}
		path := lanes[number]
		if path == nil {
			path = &lane{random: rand.New(rand.NewPCG(uint64(number), uint64(laneOffset))), inFlight: make(chan packet, inFlightMax)}
			lanes[number] = path
			l.wg.Go(func() { path.deliver(to) })
		}
		if arrival, ok := path.admit(l.profile, time.Now(), n); ok {
			path.inFlight <- packet{arrival, bytes.Clone(buffer[:n])}
		}
	}
	for _, path := range lanes {
		close(path.inFlight)
	}
}

func (l *lane) deliver(to *Host) {
	for p := range l.inFlight {
		if wait := time.Until(p.arrival); wait > 0 {
			<-time.After(wait)
		}
		to.device.Write(p.bytes) // fails only after Close
	}
}
