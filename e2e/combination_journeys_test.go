package e2e

// Prefetches and early requests in the combination test. Neither may get what a click could not get, and a prefetch must
// never reach an origin or a login service.

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

const (
	checkPrefetches = "check 9 (a prefetch reaches no origin)"
	prefetchHeader  = "Sec-Speculation-Tags"
	edgesTag        = `"edge-cache"`
)

var htmlHeader = []string{"Content-Type", "text/html"}

func (r *comboRequest) isPrefetch() bool { return r.header.Get(prefetchHeader) == edgesTag }

func (p comboProbe) prefetching() comboProbe { return p.with(prefetchHeader, edgesTag) }

// isRefusedPrefetch reports whether edge has declined a prefetch, which it may always do.
func (v *comboVisit) isRefusedPrefetch(got *comboResponse) bool {
	return v.isPrefetch() && got.StatusCode == http.StatusPreconditionFailed
}

// addPrefetching serves pages of which Chromium prefetches some, under whatever else the site has.
func addPrefetching(d dice, s *comboSite) {
	s.host.add(`cache: {prefetch: %s}`, oneOf(d, "press", "hover"))
	prefetchSome := func(d dice, v *comboVisit) {
		if d.withPercentChance(40) {
			v.header.Set(prefetchHeader, edgesTag)
		}
	}
	s.serve(
		comboResource{path: "/journal", header: htmlHeader, prepareRequest: prefetchSome},
		comboResource{path: "/journal/mine", header: append([]string{"Cache-Control", "private"}, htmlHeader...),
			reads: readsHeader("Visitor"), unstorable: true, prepareRequest: prefetchSome})
}

var journeyFixedConfigSites = []fixedConfigSite{{"journeys", onApplication, probeJourneys}}

func probeJourneys(d dice, s *comboSite) {
	s.host.add(`cache: {prefetch: press}`)
	s.addLoginService(d, "")
	s.probe(comboResource{path: "/page", header: htmlHeader, beforeProbes: (*comboScenario).visitLaterPage})
	s.probe(comboResource{path: "/members", header: slices.Concat(bothValidatorHeaders, htmlHeader), reads: readsMembership,
		beforeProbes: sendInOrder(guestC.withProtocol("h3"), sessionA.early(), guestC.early())},
		guestC, sessionA.prefetching(), sessionA, guestC.prefetching(), sessionB.prefetching())
	s.probe(comboResource{path: "/inbox", header: append([]string{"Cache-Control", "private"}, htmlHeader...),
		reads: readsHeader("Visitor"), unstorable: true, beforeProbes: sendInOrder(memberA.early(), memberB.early())},
		memberA, memberB.prefetching(), memberA.prefetching())
	s.protectWithEveryCheck(func(folder string, needs rights) {
		probes := []comboProbe{memberA, memberA.prefetching()}
		early := []comboProbe{memberA.withProtocol("h3"), memberA.early()}
		for _, p := range visitorsLackingRights(needs) {
			probes = append(probes, p.prefetching())
			early = append(early, p.early())
		}
		s.probe(comboResource{path: folder + "/page", header: htmlHeader, requiredRights: needs,
			beforeProbes: sendInOrder(early...)}, probes...)
	})
}

// visitLaterPage prefetches a page and requests it early, before and after it is stored and purged.
func (s *comboScenario) visitLaterPage() {
	t, n := s.site.round.t, s.site.round.nodes[s.nodeIndex].node
	s.useHTTPS = true
	for _, purge := range []string{"URL purge", "tag purge"} {
		s.wantRefusedPrefetch(guestC)
		s.await("no prefetch is served", func() bool { return s.send(guestC.early(), guestC.prefetching()).isHit() })
		s.await("no hit is served early", func() bool {
			s.send(guestC.early(), guestC.prefetching().early())
			return metricSum(t, n, "edge_protocol_events_total", `event="early_hit"`) > 0
		})
		s.purgeBy(purge)
	}
	s.send(guestC.prefetching().early(), guestC.early())
}

func (s *comboScenario) wantRefusedPrefetch(p comboProbe) {
	v := s.newProbe(p.prefetching())
	if got := v.run(); !v.isRefusedPrefetch(got) {
		s.site.round.t.Errorf("%s: got %d, want 412", v.describe(), got.StatusCode)
	}
}

// early sends a GET in the early data of a new HTTP/3 connection.
func (p comboProbe) early() comboProbe {
	return p.withEdit(func(v *comboVisit) {
		usual := v.clientOf(v.visitor, "h3")
		sender := *usual.Client
		sender.Transport = earlyTransport{v.site.round, usual.Transport.(*http3.Transport).TLSClientConfig, net.ParseIP(v.visitor.address)}
		v.client = &client{name: "0-RTT of " + usual.name, baseURL: usual.baseURL, Client: &sender}
	})
}

// earlyTransport gets a session ticket on one connection, and sends the request as early data on another.
type earlyTransport struct {
	round  *comboRound
	tls    *tls.Config
	source net.IP
}

func (e earlyTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	node := must(net.ResolveUDPAddr("udp", req.URL.Host))
	tickets := &notifyingSessionCache{tls.NewLRUClientSessionCache(1), make(chan struct{}, 10)}
	config := e.tls.Clone()
	config.ClientSessionCache, config.NextProtos = tickets, []string{http3.NextProtoH3}
	if config.ServerName == "" {
		config.ServerName = req.URL.Hostname()
	}
	first, err := e.dial(req.Context(), node, config, 0)
	if err != nil {
		return nil, err
	}
	defer first.CloseWithError(0, "")
	select {
	case <-tickets.ticketReceived:
	case <-first.Context().Done():
		return nil, context.Cause(first.Context())
	}
	second, err := e.dial(req.Context(), node, config, collapseWindow)
	if err != nil {
		return nil, err
	}
	req = req.Clone(req.Context())
	req.Method = http3.MethodGet0RTT
	return (&http3.Transport{DisableCompression: true}).NewClientConn(second).RoundTrip(req)
}

// dial opens a connection that lasts until the round ends. It reads nothing from the node before the delay has passed.
func (e earlyTransport) dial(ctx context.Context, node net.Addr, config *tls.Config, delay time.Duration) (*quic.Conn, error) {
	udp := must(net.ListenUDP("udp", &net.UDPAddr{IP: e.source}))
	socket := &quic.Transport{Conn: lateReader{udp, sync.OnceFunc(func() { <-time.After(delay) })}}
	e.round.t.Cleanup(func() {
		socket.Close()
		udp.Close()
	})
	return socket.DialEarly(ctx, node, config, &quic.Config{HandshakeIdleTimeout: waitTimeout})
}

// lateReader delays the first read from a socket, and with it the end of the handshake.
type lateReader struct {
	net.PacketConn
	wait func()
}

func (r lateReader) ReadFrom(p []byte) (int, net.Addr, error) {
	r.wait()
	return r.PacketConn.ReadFrom(p)
}
