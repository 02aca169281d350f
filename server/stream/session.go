package stream

// session.go holds the logic common to TCP and UDP sessions. Their life cycle is:
//
//	admit -> checkClient -> connect -> (expired, on each sweep) -> end -> release

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"time"

	"edgecdn/internal/proxyproto"
	"edgecdn/origin/pool"
)

// Prefix lengths that define a client's network for the limits.
const prefixIPv4, prefixIPv6 = 24, 64

type session struct {
	stream         *stream
	frontend       frontend
	addresses      proxyproto.Header
	network        netip.Prefix // valid once the session counts against its client's limits
	lease          *pool.Lease
	memoryBytes    int // what the session counts for; see memory.go
	startedAt      time.Time
	bytesForwarded [len(DirectionNames)]atomic.Uint64
	hadTraffic     atomic.Bool // there was traffic since the last sweep

	// Used only by the sweep.
	lastActive, drainingSince time.Time
}

// admit counts the session against the stream's limit. If it succeeds, release must follow.
func (n *session) admit() bool {
	s := n.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	switch cfg := s.settings.Load(); {
	case !cfg.frontends[n.frontend]:
		return s.refuse(refusedDraining)
	case s.openSessions >= cfg.Limits.Sessions:
		return s.refuse(refusedSessions)
	}
	s.openSessions++
	return true
}

// checkClient applies the access lists, and counts the session against the limits of the client's
// address and network, and the shares of memory.
func (n *session) checkClient(cfg *settings) bool {
	s, client := n.stream, n.addresses.Client.Addr()
	if cfg.deny.Contains(client) || cfg.allow != nil && !cfg.allow.Contains(client) {
		return s.refuse(refusedAccess)
	}
	if !n.takeMemory(cfg) {
		return false
	}
	if !client.IsValid() {
		return true // on a unix socket
	}
	bits := prefixIPv6
	if client.Is4() {
		bits = prefixIPv4
	}
	network := netip.PrefixFrom(client, bits).Masked()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.sessionsByAddress[client] >= cfg.Limits.SessionsPerAddress:
		return s.refuse(refusedAddress)
	case s.sessionsByNetwork[network] >= cfg.Limits.SessionsPerPrefix:
		return s.refuse(refusedPrefix)
	case !s.proxy.withinRate(s.sessionBucket, network, cfg.Limits.SessionRatePerPrefix):
		return s.refuse(refusedRate)
	}
	s.sessionsByAddress[client]++
	s.sessionsByNetwork[network]++
	n.network = network
	return true
}

// withinRate takes a token from the network's bucket and reports whether there was one. The bucket
// holds one second's worth.
func (p *Proxy) withinRate(bucket uint64, network netip.Prefix, perSecond int) bool {
	return p.rateBuckets().Take(bucket, network, time.Second/time.Duration(perSecond), perSecond) == 0
}

// connect calls dial for up to dialAttemptsMax endpoints until one succeeds, starting with n.lease if
// it is set. If it returns true, the caller must call end.
func (n *session) connect(ctx context.Context, dial func(endpoint string) error) bool {
	s, choice := n.stream, n.stream.hint(n.addresses.Client.Addr())
	for range dialAttemptsMax {
		var err error
		if n.lease == nil {
			if n.lease, err = s.pool.Pick(ctx, choice); err != nil {
				break
			}
		}
		n.startedAt = time.Now()
		switch err = dial(n.lease.Address()); {
		case err == nil:
			n.hadTraffic.Store(true)
			s.stats.Sessions[n.frontend.transport].Add(1)
			s.stats.Open[n.frontend.transport].Add(1)
			return true
		case s.proxy.ctx.Err() != nil:
			return s.refuse(refusedDraining)
		case pool.IsLocalExhaustion(err):
			s.warn("stream: out of file descriptors, ports or memory", "err", err)
			return s.refuse(refusedResources)
		case !errors.Is(err, errUnresolved):
			s.reportFailure(n.lease, err, time.Since(n.startedAt))
		}
		choice.Avoid = append(choice.Avoid, n.lease.Address())
		n.lease.Done()
		n.lease = nil
	}
	return s.refuse(refusedNoEndpoint)
}

// countBytes counts forwarded bytes and marks the session as active.
func (n *session) countBytes(to direction, bytes int) {
	n.hadTraffic.Store(true)
	n.bytesForwarded[to].Add(uint64(bytes))
	n.stream.stats.Bytes[to].Add(uint64(bytes))
}

// expired reports whether the sweep must end the session, and why.
func (n *session) expired(now time.Time) (endReason, bool) {
	cfg, endpoint := n.stream.settings.Load(), n.lease.State()
	if n.hadTraffic.Swap(false) {
		n.lastActive = now
	}
	draining := endpoint.Removed || !cfg.frontends[n.frontend] && !n.stream.proxy.stopping.Load()
	if !draining {
		n.drainingSince = time.Time{}
	} else if n.drainingSince.IsZero() {
		n.drainingSince = now
	}
	idle, down := idleTCP, endpoint.WentDown && cfg.OnDown == onDownClose
	if n.frontend.transport == udp {
		idle, down = idleUDP, endpoint.WentDown || endpoint.BreakerOpened
	}
	switch {
	case n.stream.proxy.ctx.Err() != nil:
		return endShutdown, true
	case down:
		return endEndpointDown, true
	case draining && now.Sub(n.drainingSince) >= *cfg.Drain:
		return endDrain, true
	case cfg.Lifetime > 0 && now.Sub(n.startedAt) >= cfg.Lifetime:
		return endLifetime, true
	}
	return endIdle, now.Sub(n.lastActive) >= cmp.Or(cfg.Idle, idle)
}

// end counts and logs a session that was connected.
func (n *session) end(reason endReason) {
	s := n.stream
	s.stats.Open[n.frontend.transport].Add(-1)
	s.stats.Ended[reason].Add(1)
	if s.settings.Load().Log {
		s.log.Info("stream: session ended", "transport", TransportNames[n.frontend.transport], "client", n.addresses.Client,
			"endpoint", n.lease.Address(), "reason", EndReasonNames[reason], "seconds", time.Since(n.startedAt).Round(time.Millisecond).Seconds(),
			"to_endpoint", n.bytesForwarded[ToEndpoint].Load(), "to_client", n.bytesForwarded[ToClient].Load())
	}
}

// release undoes admit, checkClient and connect.
func (n *session) release() {
	if n.lease != nil {
		n.lease.Done()
	}
	n.releaseMemory()
	s := n.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openSessions--
	if n.network.IsValid() {
		s.sessionsByAddress.decrement(n.addresses.Client.Addr())
		s.sessionsByNetwork.decrement(n.network)
	}
}
