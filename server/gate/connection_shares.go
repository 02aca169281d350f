package gate

// connection_shares.go divides the connections among origins and streams. A connection's site is not known when it is
// accepted, so it counts from its ClientHello on, or else from its first request. It keeps that group until it ends.

import (
	"context"
	"net"
	"net/http"

	"edgecdn/internal/share"
	"edgecdn/request/message"
)

const (
	// What an idle connection is assumed to hold, with a quarter more for garbage. See connectionBytes.
	plainConnectionBytes = 8 << 10
	tlsConnectionBytes   = 16 << 10
	quicConnectionBytes  = 64 << 10
	// A group with under 1/connectionHolderDivisor of what is in use has not caused a shortage.
	connectionHolderDivisor = 3
	// A group beyond its share of the memory may hold 1/turnoverDivisor more than when it got there.
	turnoverDivisor = 64
)

// unservedGroup has the connections whose first request names no host of this node.
var unservedGroup = group{site: "no host"}

// connectionLedgers records which groups hold the connections. memoryShares.mu guards it, because an engine may hold
// its own lock while it decides, and Connections.mu is taken before that lock.
type connectionLedgers struct {
	count, bytes share.Ledger[group]
	// bytesMax limits the groups that are beyond their share of the memory. They still replace their visitors, because
	// another group's requests may have taken what was free.
	bytesMax map[group]int
}

// connectionPlace is what one connection holds in connectionLedgers.
type connectionPlace struct {
	group group
	bytes int
}

type admissionKey struct{}

// WithAdmission returns a context for a QUIC connection, in which AdmissionIn finds a.
func WithAdmission(ctx context.Context, a *Admission) context.Context {
	return context.WithValue(ctx, admissionKey{}, a)
}

// AdmissionIn returns the admission of a QUIC connection, or nil.
func AdmissionIn(ctx context.Context) *Admission {
	a, _ := ctx.Value(admissionKey{}).(*Admission)
	return a
}

// AdmissionOf returns the admission of a TCP connection that the server has accepted, or nil.
func AdmissionOf(c net.Conn) *Admission {
	switch c := c.(type) {
	case interface{ Admission() *Admission }:
		return c.Admission()
	case interface{ NetConn() net.Conn }:
		return AdmissionOf(c.NetConn())
	}
	return nil
}

// AdmitServerName counts the connection toward the origin of the host's root path, and reports whether that is within
// its share. The first request decides instead if there is no such origin, or if that request may be a purge.
func (a *Admission) AdmitServerName(name string, isQUIC bool) bool {
	hooks := &a.connections.gate.hooks
	root, err := hooks.Match(name, "/")
	if err != nil || root.Origin == "" || hooks.MayPurge != nil && hooks.MayPurge(a.client) {
		return true
	}
	if isQUIC {
		return a.admitGroup(groupOf(root), quicConnectionBytes)
	}
	return a.admitGroup(groupOf(root), tlsConnectionBytes)
}

// AdmitStream is AdmitServerName for a connection that belongs to a layer 4 stream.
func (a *Admission) AdmitStream(stream string) bool {
	return a.admitGroup(group{origin: share.StreamGroup(stream)}, 0) // the session counts its own memory
}

// admitConnection counts a connection that has no group yet toward the request's, and reports whether the request may
// run. Beyond the share only a purge may, as the connection's last request.
func (x *Exchange) admitConnection() bool {
	a, rt := x.Admission, x.Request.Route
	if a == nil || a.hasGroup.Load() {
		return true
	}
	owner, bytes := unservedGroup, plainConnectionBytes
	switch {
	case rt == nil:
	case rt.Origin == "": // a host that only redirects has connections too
		owner = group{site: rt.Host}
	default:
		owner = groupOf(rt)
	}
	if x.Request.Proto == message.HTTP3 {
		bytes = quicConnectionBytes
	} else if x.TLS != nil {
		bytes = tlsConnectionBytes
	}
	x.DrainsConnection = !a.admitGroup(owner, bytes)
	return !x.DrainsConnection || rt != nil && rt.IsPurge(x.Request.Method)
}

// refuseConnection refuses a request whose connection is beyond its share. hasReply keeps a reply that is ready.
func (x *Exchange) refuseConnection(hasReply bool) Decision {
	switch {
	case hasReply:
	case x.Request.Speculative:
		x.refusePrefetch()
	default:
		x.Reply.Fields = append(x.Reply.Fields, message.Field{Name: "retry-after", Value: "1"})
		x.Refuse(http.StatusServiceUnavailable, "this site has too many connections")
	}
	return SendReply
}

// admitGroup counts the connection toward owner until Release, unless owner has its share of a limit.
func (a *Admission) admitGroup(owner group, bytes int) bool {
	g := a.connections.gate
	s := &g.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.hasGroup.Load() || a.released.Load() {
		return true
	}
	if limit, isOver := a.exceededLimit(owner); isOver {
		why := share.OverShare
		if s.connections.count.HeldByGroup(owner) >= max(a.connections.OpenCount(), a.files.Open)/connectionHolderDivisor {
			why = share.GroupOverShare
		}
		g.stats.ConnectionShares.CountRefusal(why, owner.origin)
		return a.connections.countRefusal(limit)
	}
	s.connections.count.Take(holder{Group: owner}, 1)
	s.connections.bytes.Take(holder{Group: owner}, bytes)
	a.place = connectionPlace{owner, bytes}
	a.hasGroup.Store(true)
	return true
}

// exceededLimit returns the limit of which owner has its share. Connections may take half of what a share keeps free, so
// that a site with all of its handlers and long-lived requests still has its cached files. The caller must hold memoryShares.mu.
func (a *Admission) exceededLimit(owner group) (limit Refusal, isOver bool) {
	g := a.connections.gate
	s, limits := &g.memoryShares, g.Limits()
	held := s.connections.count.HeldByGroup(owner)
	others := a.connections.OpenCount() - 1 // this connection is open already
	switch {
	case !limits.dividesNode() || held < share.LimitMin:
		return 0, false
	case !share.Allows(held/2, limits.Connections-others):
		return TooManyConnections, true
	case !share.Allows(held/2, a.files.Free):
		return TooManyFiles, true
	}
	return LowMemory, !s.fitsConnection(owner)
}

// fitsConnection reports whether the memory allows owner another connection. Its requests are left out: if they fill
// its share, new visitors still get hits. The caller must hold s.mu.
func (s *memoryShares) fitsConnection(owner group) bool {
	c := &s.connections
	part := float64(c.bytes.HeldByGroup(owner)) / float64(max(c.bytes.Used(), 1))
	bytes := int(part * float64(s.connectionBytes()))
	isLarge := bytes >= max(shareBytesMin, int(s.measured.Held)/connectionHolderDivisor)
	if !isLarge || share.Allows(bytes, s.freeBytes()) {
		delete(c.bytesMax, owner)
		return true
	}
	held := c.bytes.HeldByGroup(owner)
	if c.bytesMax[owner] == 0 {
		c.bytesMax[owner] = held + held/turnoverDivisor
	}
	return held < c.bytesMax[owner]
}

// releaseGroup is called once a.released is set.
func (a *Admission) releaseGroup() {
	s := &a.connections.gate.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.hasGroup.Load() {
		s.connections.count.Release(holder{Group: a.place.group}, 1)
		s.connections.bytes.Release(holder{Group: a.place.group}, a.place.bytes)
		if s.connections.count.HeldByGroup(a.place.group) < share.LimitMin {
			delete(s.connections.bytesMax, a.place.group)
		}
	}
}

// heldByRequests returns the measured memory apart from idle connections. The caller must hold s.mu.
func (s *memoryShares) heldByRequests() int { return int(s.measured.Held) - s.connectionBytes() }

// connectionBytes returns the measured memory that connections explain and requests do not. A request's count includes
// its connection, so the estimates for connections never exceed the measurement. The caller must hold s.mu.
func (s *memoryShares) connectionBytes() int {
	return min(max(int(s.measured.Held)-s.requests.Used(), 0), s.connections.bytes.Used())
}
