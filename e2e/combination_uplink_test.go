package e2e

// A round of the combination test for a full uplink. The visitors of the other rounds have loopback addresses,
// which the uplink neither counts nor refuses.

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"
)

const (
	// balancerAddress sends a PROXY header, which gives a visitor a public address. HTTP/3 has no such header.
	balancerAddress = "127.0.3.1"
	publicPurger    = "198.51.100.1"
	// The crowd takes at most 24 of the stated 20 Mbit/s. That fills the link, but does not disprove its rate.
	crowdSize, crowdBodyBytes, crowdPause = 12, 45_000, 200 * time.Millisecond
	// After crowdRequests, a visitor takes a new connection, so that it is always loading.
	crowdRequests = 20
)

var balancedProtocols = []string{"h1", "h1s", "h2"}

// runFullUplink lets a crowd request protected, personal bodies until new visitors are refused. The crowd's
// further connections and a purge from purge_from must be admitted, also after a reload.
func runFullUplink(t *testing.T, program string) {
	const seed = 3 // one node
	t.Run("full uplink", func(t *testing.T) {
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		r.nodeSettings[0].add(`server: {limits: {bandwidth: 20Mbit}, proxy_protocol: {trust: [%s]}}`, balancerAddress)
		r.fixedConfigSites = []*comboSite{newUplinkSite(r)}
		defer r.report()
		r.startNodes()
		n := r.nodes[0].node
		r.oracle.visitors = newPublicVisitors(t, n)
		s := r.probeScenarios()[0]
		s.useHTTPS = false // it would choose HTTP/3 too

		stopCrowd := sync.OnceFunc(s.startCrowd())
		defer stopCrowd()
		strangers := new(strangers)
		strangers.awaitRefusal(t, n)
		noError(t, s.reload(newDice(seed)))
		strangers.awaitRefusal(t, n)
		if status, err := s.purgeFrom(publicPurger); err != nil || status != http.StatusOK {
			t.Errorf("a purge from purge_from got %d (%v), want 200", status, err)
		}
		s.purgeBy("tag purge")
		for _, protocol := range balancedProtocols {
			strangers.awaitRefusal(t, n)
			s.send(memberA.withProtocol(protocol), memberB.withProtocol(protocol)) // most need a further connection
		}
		stopCrowd()
		r.checkNodes()
	})
}

func newUplinkSite(r *comboRound) *comboSite {
	s := newComboSite(r, "uplink", onApplication)
	s.normalisePath = pathNormalisers[0].read
	s.origin = s.startServer(newDice(r.seed, s.name), s.serveResource)
	s.host.add(`origin: %s, purge: true, purge_from: [%s]`, s.addOrigin("web", s.origin), publicPurger)
	s.configurePath(false, "/signed/*", s.accessCheckSettings("signed"))
	s.probe(comboResource{path: "/signed/file", size: crowdBodyBytes, requiredRights: signatureRight,
		header: []string{"Vary", "Visitor"}, reads: readsHeader("Visitor")})
	return s
}

func newPublicVisitors(t *testing.T, n *node) (all []*comboVisitor) {
	for i := range crowdSize {
		v := &comboVisitor{marker: fmt.Sprintf("visitor-%c", 'a'+i), address: fmt.Sprint("192.0.2.", 100+i), rights: signatureRight}
		for _, protocol := range balancedProtocols {
			v.clients = append(v.clients, newBalancedClient(t, n, protocol, v.address))
		}
		all = append(all, v)
	}
	return all
}

// newBalancedClient returns a client that the node sees at a public address.
func newBalancedClient(t *testing.T, n *node, protocol, address string) *client {
	c := newClient(t, n, protocol)
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(balancerAddress)}}
	c.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, to string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, network, to)
		if err == nil {
			fmt.Fprintf(conn, "PROXY TCP4 %s 203.0.113.1 40000 443\r\n", address) // on failure, the request fails too
		}
		return conn, err
	}
	return c
}

// startCrowd admits each visitor once, and then lets all repeat their requests until stop is called.
func (s *comboScenario) startCrowd() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	for i := range crowdSize {
		s.send(comboProbe{visitorIndex: i})
	}
	for i := range crowdSize {
		own := new(*s)
		own.number, own.dice = s.number+1+i, newDice(s.site.round.seed, "crowd", i)
		all.Go(func() { own.keepLoading(ctx, i) })
	}
	return func() {
		cancel()
		all.Wait()
	}
}

func (s *comboScenario) keepLoading(ctx context.Context, visitor int) {
	pace := time.Tick(crowdPause)
	for i := visitor; ctx.Err() == nil; i++ {
		protocol := balancedProtocols[i%len(balancedProtocols)]
		for n := 0; n < crowdRequests && ctx.Err() == nil; n++ {
			<-pace
			s.send(comboProbe{visitorIndex: visitor}.withProtocol(protocol))
		}
		s.clientOf(s.site.round.oracle.visitors[visitor], protocol).CloseIdleConnections()
	}
}

// purgeFrom sends a PURGE for a URL that nobody requests, from a public address.
func (s *comboScenario) purgeFrom(address string) (status int, err error) {
	t := s.site.round.t
	c := newBalancedClient(t, s.site.round.nodes[0].node, "h1", address)
	req := c.request(t, "PURGE", "/other", nil)
	req.Host = s.site.hostname()
	a, err := c.tryDo(req)
	if err != nil {
		return 0, err
	}
	return a.StatusCode, nil
}

// strangers are visitors who each come once, from a new address.
type strangers struct{ count int }

// awaitRefusal sends strangers until the uplink refuses one.
func (s *strangers) awaitRefusal(t *testing.T, n *node) {
	t.Helper()
	refusals := func() float64 { return metricSum(t, n, "edge_connections_refused_total", `limit="bandwidth"`) }
	before := refusals()
	eventuallyWithin(t, 4*waitTimeout, "the uplink refuses a new visitor", func() bool {
		<-time.After(crowdPause)
		s.count++
		c := newBalancedClient(t, n, "h1", fmt.Sprintf("198.18.%d.%d", s.count/250, 1+s.count%250))
		defer c.CloseIdleConnections()
		_, err := c.tryDo(c.request(t, http.MethodGet, "/", nil))
		return err != nil && refusals() > before
	})
}
