package measure

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cluster"
	"edgecdn/message"
	"edgecdn/route"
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
		s.order(t, Order{Target: Target{Kind: Block, Client: "192.0.2.1/32"}, For: "1h"}, Order{Target: Target{Kind: Block, Client: "2001:DB8::/64"}, For: "1h"},
			Order{Target: Target{Kind: Block, Host: "a.test", Client: "10.0.0.0/8", Agent: "*Bot*"}, For: "1h"},
			Order{Target: Target{Kind: Maintenance, Host: "m.test"}, Except: "10.0.0.7", For: "1m"}, Order{Target: Target{Kind: Bypass, Host: "m.test"}, For: "2m"})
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
		s.order(t, Order{Target: Target{Kind: Block, Agent: "*Bot*"}, For: "1h"})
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
			if s.Put(Measure{Target: target, Expires: time.Now().Add(durationMax), By: target.Host}, true) == nil {
				accepted++
				s.order(t, Order{Target: target, End: true}) // by the operator
			}
		}
		if accepted != want || len(s.Active()) != 0 {
			t.Errorf("customer %d: %d accepted and %d active, want %d and 0", customer, accepted, len(s.Active()), want)
		}
	}
	again := Measure{Target: Target{Kind: Block, Host: "0.test", Agent: "0"}, Expires: time.Now().Add(time.Hour), By: "0.test"}
	if err := s.Put(again, true); err != nil {
		t.Errorf("repeating an ended measure: %v, want it to need no more room", err)
	}
	s.order(t, Order{Target: Target{Kind: Maintenance, Host: "a.test"}, For: "1h"})
}

func TestInvalidOrders(t *testing.T) {
	valid := Target{Kind: Bypass, Host: "a.test"}
	orders := []Order{{Target: valid}, {Target: valid, For: "169h"}, {Target: valid, For: "-1h"}, {Target: valid, For: "1"}, {Target: valid, For: "1h", End: true}, {Target: valid, For: "1h", Except: "me"}}
	for _, target := range []Target{{Kind: "ban", Host: "a.test"}, {Kind: Block}, {Kind: Block, Host: "a.test"}, {Kind: Block, Agent: "**"}, {Kind: Block, Client: "::/0"},
		{Kind: Block, Client: "10.0.0.1/8"}, {Kind: Block, Agent: "a\x1b[2J"}, {Kind: Block, Agent: "a", Host: ":80"}, {Kind: Maintenance}, {Kind: Maintenance, Host: "."},
		{Kind: Bypass, Host: "*.a.test"}, {Kind: Bypass, Host: "https://a.test/"}, {Kind: Bypass, Host: "a.test", Client: "10.0.0.1"}} {
		orders = append(orders, Order{Target: target, For: "1h"})
	}
	for _, o := range orders {
		if m, err := o.Parse(); err == nil {
			t.Errorf("%+v: got %v, want an error", o, m)
		}
	}
}
