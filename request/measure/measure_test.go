package measure

import (
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cluster"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func newSet() *Set {
	facts, _ := cluster.OpenLocalFacts("a", "")
	return Open(facts)
}

func (s *Set) order(t *testing.T, orders ...Order) {
	t.Helper()
	for _, o := range orders {
		m, err := o.Parse()
		if err == nil {
			err = s.Put(m, false)
		}
		if err != nil {
			t.Fatalf("%+v: %v", o, err)
		}
	}
}

// request parses "METHOD HOST CLIENT AGENT".
func request(text string, rt *route.Route) *message.Request {
	f := strings.Fields(text)
	return &message.Request{Method: f[0], Host: f[1], Client: netip.AddrPortFrom(netip.MustParseAddr(f[2]), 1), Fields: []message.Field{{Name: "user-agent", Value: f[3]}}, Route: rt}
}

func TestMeasuresApplyUntilTheyExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, shared := newSet(), new(route.Route)
		s.order(t, Order{Kind: Block, Client: "192.0.2.1/32", For: "1h"}, Order{Kind: Block, Client: "2001:DB8::/64", For: "1h"},
			Order{Kind: Block, Host: "a.test", Client: "10.0.0.0/8", Agent: "*Bot*", For: "1h"},
			Order{Kind: Maintenance, Host: "m.test", Except: "10.0.0.7", For: "1m"}, Order{Kind: Bypass, Host: "m.test", For: "2m"})
		cases := map[string]string{
			"GET a.test 192.0.2.1 x": "403", "GET m.test ::ffff:192.0.2.1 x": "403", "PURGE a.test 2001:db8::9%eth0 x": "403", "GET a.test 192.0.2.2 aBot": "0 false",
			"GET a.test:8080 10.0.0.1 aBot/1": "403", "GET b.test 10.0.0.1 aBot": "0 false", "GET a.test 10.0.0.1 x": "0 false",
			"POST m.test 10.0.0.1 x": "503", "PURGE m.test 10.0.0.1 x": "0 false", "GET m.test 10.0.0.7 x": "0 true",
		}
		for range 2 {
			for text, want := range cases {
				r := request(text, shared)
				status := s.Apply(r).Status
				if got := fmt.Sprint(status, r.Route.Bypass); !strings.HasPrefix(got, want) || shared.Bypass {
					t.Errorf("%s: got status and bypass %s, want %s and the shared route unchanged", text, got, want)
				}
				cases[text] = "0 false"
			}
			<-time.After(time.Hour)
		}
	})
}

func TestApplyAllocatesNothing(t *testing.T) {
	s, r := newSet(), request("GET a.test 192.0.2.1 x", new(route.Route))
	for active := range 2 {
		if n := testing.AllocsPerRun(10, func() { s.Apply(r) }); n != 0 {
			t.Errorf("with %d measures: got %v allocations, want 0", active, n)
		}
		s.order(t, Order{Kind: Block, Agent: "*Bot*", For: "1h"})
	}
}

// A node that was down still has the first order, which only a newer fact overrides.
func TestFactOutlastsEveryEarlierOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, target := newSet(), Target{Kind: Maintenance, Host: "a.test"}
		s.order(t, Order{Target: target, For: "1d"}, Order{Target: target, End: true}, Order{Target: target, For: "1m"})
		<-time.After(23 * time.Hour)
		if _, kept := s.facts.Get(cluster.KindMeasure, target.key()); !kept || len(s.Active()) != 0 {
			t.Errorf("fact kept: %t, active: %v; want the fact and no measure", kept, s.Active())
		}
	})
}

func TestEndedMeasuresCannotFillTheClusterState(t *testing.T) {
	s := newSet()
	for i := range factsMax {
		s.facts.Put(cluster.KindMeasure, fmt.Sprint(i), nil, time.Now().Add(time.Hour))
	}
	if err := s.Put(Measure{Expires: time.Now().Add(time.Hour)}, false); err != ErrTooMany || s.stats.Refused.Load() != 1 {
		t.Errorf("got %v, want a counted %v", err, ErrTooMany)
	}
}

func TestLimitedTokensLeaveRoomForOthers(t *testing.T) {
	s := newSet()
	for customer, want := range []int{128, 128, 0} {
		accepted := 0
		for i := range factsMax {
			target := Target{Kind: Block, Host: fmt.Sprint(customer, ".test"), Agent: fmt.Sprint(i)}
			if s.Put(Measure{Target: target, Expires: time.Now().Add(durationMax), By: target.Host}, true) != nil {
				break
			}
			accepted++
			s.order(t, Order{Target: target, End: true}) // by the operator
		}
		if accepted != want || len(s.Active()) != 0 {
			t.Errorf("customer %d: %d accepted and %d active, want %d and 0", customer, accepted, len(s.Active()), want)
		}
	}
	again := Measure{Kind: Block, Host: "0.test", Agent: "0", Expires: time.Now().Add(time.Hour), By: "0.test"}
	if err := s.Put(again, true); err != nil {
		t.Errorf("repeating an ended measure: %v, want it to need no more room", err)
	}
	s.order(t, Order{Kind: Maintenance, Host: "a.test", For: "1h"})
}

func TestInvalidOrders(t *testing.T) {
	valid := Target{Kind: Bypass, Host: "a.test"}
	orders := []Order{{Target: valid}, {Target: valid, For: "169h"}, {Target: valid, For: "-1h"}, {Target: valid, For: "1"}, {Target: valid, For: "1h", End: true}, {Target: valid, For: "1h", Except: "me"}}
	for _, target := range []Target{{Kind: "ban", Host: "a.test"}, {Kind: Block}, {Kind: Block, Host: "a.test"}, {Kind: Block, Agent: "**"}, {Kind: Block, Client: "::/0"},
		{Kind: Block, Client: "10.0.0.1/8"}, {Kind: Block, Agent: "a\x1b[2J"}, {Kind: Block, Agent: "a", Host: ":80"}, {Kind: Maintenance}, {Kind: Maintenance, Host: "."},
		{Kind: Bypass, Host: "*.a.test"}, {Kind: Bypass, Host: "https://a.test/shop"}, {Kind: Bypass, Host: "a.test", Client: "10.0.0.1"}} {
		orders = append(orders, Order{Target: target, For: "1h"})
	}
	for _, o := range orders {
		if m, err := o.Parse(); err == nil {
			t.Errorf("%+v: got %v, want an error", o, m)
		}
	}
}

func TestOrdersAtTheLimitsAreValid(t *testing.T) {
	label := strings.Repeat("a", 63) + "."
	host, agent := strings.Repeat(label, 3)+strings.Repeat("a", 61), strings.Repeat("a", patternBytesMax)
	for _, c := range []struct {
		order Order
		want  string // "" for an error
	}{
		{Order{Kind: Bypass, Host: host, For: "1s"}, "bypass on " + host},
		{Order{Kind: Bypass, Host: host + "a", For: "1s"}, ""},
		{Order{Kind: Bypass, Host: "a.test", For: "999ms"}, ""},
		{Order{Kind: Bypass, Host: "a.test", Agent: "a", For: "1s"}, ""},
		{Order{Kind: Block, Agent: agent, For: "7d"}, `block agent "` + agent + `" on all hosts`},
		{Order{Kind: Block, Agent: agent + "a", For: "7d"}, ""},
		{Order{Kind: Block, Client: "0.0.0.0/0", Agent: "a*", Host: "A.test:8443", Except: "10.0.0.1/32", For: "1h"}, `block 0.0.0.0/0 agent "a*" on a.test except for 10.0.0.1`},
	} {
		m, err := c.order.Parse()
		if (err != nil) != (c.want == "") || err == nil && m.String() != c.want {
			t.Errorf("%+v: got %q and %v, want %q", c.order, m, err, c.want)
		}
	}
}

func TestActiveMeasuresAreLimited(t *testing.T) {
	s := newSet()
	put := func(i int, limitedToHosts bool) error {
		return s.Put(Measure{Kind: Block, Agent: fmt.Sprint(i), Expires: time.Now().Add(time.Hour), By: fmt.Sprint(i)}, limitedToHosts)
	}
	for i := range activeMax + 1 {
		if err := put(i, true); (err == nil) != (i < activeMax/2) {
			t.Fatalf("measure %d of tokens with hosts: got %v, want %d accepted", i, err, activeMax/2)
		}
		if i >= activeMax/2 && (put(i, false) == nil) != (i < activeMax) {
			t.Fatalf("measure %d of the operator: want %d accepted", i, activeMax)
		}
	}
	if err := put(0, true); err != nil {
		t.Errorf("extending a measure at the limit: %v, want it accepted", err)
	}
	if err := s.Put(Measure{Kind: Block, Agent: "unknown"}, false); err != ErrNotActive {
		t.Errorf("ending an unknown measure: got %v, want %v", err, ErrNotActive)
	}
}

func TestMeasureOfALaterReleaseIsIgnored(t *testing.T) {
	s := newSet()
	s.facts.Put(cluster.KindMeasure, "a key that covers the country", []byte(`{"kind": "block", "country": "DE", "expires": "2100-01-01T00:00:00Z"}`), time.Now().Add(time.Hour))
	if active := Open(s.facts).Active(); len(active) != 0 {
		t.Errorf("got %v, want none: without its condition it blocks everyone", active)
	}
}

func TestDigestAndOrderDependOnlyOnActiveMeasures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long, short := Order{Kind: Bypass, Host: "a.test", For: "1h"}, Order{Kind: Bypass, Host: "b.test", For: "1m"}
		a, b := newSet(), newSet()
		a.order(t, long, short)
		b.order(t, long)
		if active := a.Active(); len(active) != 2 || active[0].Host != "b.test" || a.Digest() == b.Digest() {
			t.Errorf("got %v, want the shorter measure first, and different digests", active)
		}
		<-time.After(time.Minute)
		if a.Digest() != b.Digest() {
			t.Errorf("%v and %v have different digests, want the same", a.Active(), b.Active())
		}
	})
}

func TestMaintenanceSaysWhenToRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for duration, want := range map[string]time.Duration{"1m": time.Minute, "1h": 5 * time.Minute} {
			s := newSet()
			s.order(t, Order{Kind: Maintenance, Host: "a.test", For: duration})
			r := request("GET a.test 192.0.2.1 x", new(route.Route))
			if got := s.Apply(r).RetryAfter; got != want {
				t.Errorf("maintenance for %s: retry after %v, want %v", duration, got, want)
			}
			if r.IgnoresMeasures = true; s.Apply(r).Status != 0 {
				t.Error("a probe is refused, want it exempt")
			}
		}
	})
}

func TestConfiguredBypassDoesNotBecomeTemporary(t *testing.T) {
	s := newSet()
	s.order(t, Order{Kind: Bypass, Host: "a.test", For: "1h"})
	for _, configured := range []bool{false, true} {
		rt := new(route.Route)
		rt.Bypass = configured
		r := request("GET a.test 192.0.2.1 x", rt)
		if s.Apply(r); r.Route.BypassIsTemporary == configured {
			t.Errorf("cache.bypass: %t: temporary is %t, want the opposite", configured, r.Route.BypassIsTemporary)
		}
	}
}

func TestOnlyTheStartOfAUserAgentIsMatched(t *testing.T) {
	s := newSet()
	s.order(t, Order{Kind: Block, Agent: "*Bot*", For: "1h"})
	for padding, want := range map[int]int{509: 403, 510: 0} {
		if got := s.Apply(request("GET a.test 192.0.2.1 "+strings.Repeat("x", padding)+"Bot", new(route.Route))).Status; got != want {
			t.Errorf("after %d bytes: status %d, want %d", padding, got, want)
		}
	}
}

// Old and new nodes compare digests, and find a measure by its key. The values are what release 0.10 computes.
func TestDigestAndKeyAreStable(t *testing.T) {
	m := Measure{
		Kind: Block, Host: "a.test", Client: "192.0.2.0/24", Agent: "*Bot*",
		Except:  "192.0.2.7",
		Expires: time.Date(2000, 1, 2, 0, 0, 0, 0, time.UTC),
		By:      "admin",
	}
	synctest.Test(t, func(t *testing.T) {
		s := newSet()
		if err := s.Put(m, false); err != nil {
			t.Fatal(err)
		}
		const digest = "d0fe23483f31ba8db7524154ba25315cd77350216bbfeb93e0b9949094f20ed4"
		const key = "db39c65216340e0eb0f754c7cbfec900"
		if s.Digest() != digest || m.key() != key {
			t.Errorf(`digest %s and key %s, want %s and %s: give a new field the tag json:",omitzero"`,
				s.Digest(), m.key(), digest, key)
		}
	})
}

func TestBlockOfRelease012Applies(t *testing.T) {
	data := t.TempDir()
	unpack := exec.Command("tar", "-C", data, "--no-same-owner",
		"-xzf", "../../e2e/testdata/released/0.12.tar.gz", "./cluster/facts")
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	synctest.Test(t, func(t *testing.T) {
		<-time.After(time.Until(time.Date(2027, time.January, 9, 0, 0, 0, 0, time.UTC))) // before the block expires
		facts, err := cluster.OpenLocalFacts("n1", filepath.Join(data, "cluster", "facts"))
		if err != nil {
			t.Fatal(err)
		}
		s := Open(facts)
		for client, want := range map[string]int{"198.51.100.66": 403, "198.51.100.67": 0} {
			if got := s.Apply(request("GET a.test "+client+" curl", new(route.Route))).Status; got != want {
				t.Errorf("%s: status %d, want %d", client, got, want)
			}
		}
	})
}
