package pool

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"edgecdn/internal/testseed"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// staticConfig returns a configuration with n endpoints a:1, b:1, ...
func staticConfig(n int) Config {
	var c Config
	for i := range n {
		c.Endpoints = append(c.Endpoints, Endpoint{Address: string(rune('a'+i)) + ":1"})
	}
	return c
}

func newTestPool(t *testing.T, cfg Config) *Pool {
	t.Helper()
	p, err := New(cfg, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func pick(t *testing.T, p *Pool, hint Hint) *Lease {
	t.Helper()
	l, err := p.Pick(t.Context(), hint)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// sendRequest simulates one request with outcome o, and returns the chosen address.
func sendRequest(t *testing.T, p *Pool, hint Hint, o Outcome) string {
	t.Helper()
	l := pick(t, p, hint)
	l.Observe(o)
	l.Done()
	return l.Address()
}

func state(t *testing.T, p *Pool, address string) EndpointState {
	t.Helper()
	for _, e := range p.State().Endpoints {
		if e.Address == address {
			return e
		}
	}
	t.Fatalf("no endpoint %s", address)
	return EndpointState{}
}

var (
	outcomeSuccess = Outcome{Latency: time.Millisecond}
	outcomeFailure = Outcome{Kind: NoConnection, Latency: time.Millisecond}
)

func TestRoundRobinIsExactAndSmooth(t *testing.T) {
	for _, c := range []struct {
		weights []int
		want    string // the order in one cycle
	}{
		{[]int{1, 1, 1}, "abc"},
		{[]int{5, 1, 1}, "aabacaa"},
		{[]int{2, 1}, "aba"},
		{[]int{3, 2, 1}, "abacba"},
		{[]int{1, 1000}, ""},
	} {
		cfg := staticConfig(len(c.weights))
		cfg.Policy = PolicyRoundRobin
		total := 0
		for i, w := range c.weights {
			cfg.Endpoints[i].Weight = new(w)
			total += w
		}
		p := newTestPool(t, cfg)
		counts := map[string]int{}
		var turn strings.Builder
		for range total {
			address := sendRequest(t, p, Hint{}, outcomeSuccess)
			counts[address]++
			turn.WriteString(address[:1])
		}
		for i, w := range c.weights {
			want(t, fmt.Sprintf("%v: share of %d", c.weights, i), counts[cfg.Endpoints[i].Address], w)
		}
		if c.want != "" {
			want(t, fmt.Sprint(c.weights), turn.String(), c.want)
		}
	}
}

func TestLeastConnectionsByWeight(t *testing.T) {
	cfg := staticConfig(3)
	cfg.Policy = PolicyLeastConnections
	cfg.Endpoints[0].Weight = new(2)
	p := newTestPool(t, cfg)
	var leases []*Lease
	for range 40 {
		leases = append(leases, pick(t, p, Hint{}))
	}
	want(t, "a", state(t, p, "a:1").Active, 20)
	want(t, "b", state(t, p, "b:1").Active, 10)
	want(t, "c", state(t, p, "c:1").Active, 10)
	for _, l := range leases {
		l.Done()
		l.Done() // a second call is harmless
	}
	for _, e := range p.State().Endpoints {
		want(t, e.Address, e.Active, 0)
	}
	busy := p.limiter.state().Active
	want(t, "slots", busy, 0)
}

// A slow endpoint and one that fails immediately get few requests.
func TestEWMAAvoidsSlowAndFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := staticConfig(4)
		cfg.Breaker.Off = true
		p := newTestPool(t, cfg)
		counts := map[string]int{}
		for range 2000 {
			l := pick(t, p, Hint{})
			o := Outcome{Latency: 10 * time.Millisecond}
			switch l.Address() {
			case "a:1":
				o.Latency = 500 * time.Millisecond
			case "b:1":
				o = Outcome{Kind: NoConnection}
			}
			l.Observe(o)
			l.Done()
			counts[l.Address()]++
			time.Sleep(5 * time.Millisecond)
		}
		// In a sixth of the picks both candidates are bad, and a wins: about 333 ± 17 times.
		if counts["a:1"] > 430 || counts["b:1"] > 60 || counts["c:1"] < 600 || counts["d:1"] < 600 {
			t.Errorf("shares: %v", counts)
		}
		if counts["a:1"] == 0 || counts["b:1"] == 0 {
			t.Errorf("never tried: %v", counts)
		}
		time.Sleep(2 * time.Minute) // the averages expire, so all endpoints get requests again
		clear(counts)
		for range 400 {
			counts[sendRequest(t, p, Hint{}, Outcome{Latency: 10 * time.Millisecond})]++
			time.Sleep(50 * time.Millisecond)
		}
		if counts["a:1"] < 40 || counts["b:1"] < 40 {
			t.Errorf("after they have become fast: %v", counts)
		}
	})
}

func TestTiersAndAvoid(t *testing.T) {
	synctest.Test(t, testTiersAndAvoid)
}

func testTiersAndAvoid(t *testing.T) {
	cfg := staticConfig(4)
	cfg.Policy = PolicyRoundRobin
	cfg.Endpoints[2].Priority, cfg.Endpoints[3].Priority = 1, 2
	cfg.Breaker.Consecutive = 1
	p := newTestPool(t, cfg)
	where := func(avoid ...string) string { return sendRequest(t, p, Hint{Avoid: avoid}, outcomeSuccess) }
	want(t, "first", where(), "a:1")
	want(t, "the other of its tier", where("a:1"), "b:1")
	want(t, "the next tier", where("a:1", "b:1"), "c:1")
	want(t, "the last", where("a:1", "b:1", "c:1"), "d:1")
	if got := where("a:1", "b:1", "c:1", "d:1"); got > "b:1" {
		t.Errorf("all were tried: went to %s, not to the first tier again", got)
	}
	_, err := p.Pick(t.Context(), Hint{Avoid: []string{"a:1", "b:1", "c:1", "d:1"}, StrictAvoid: true})
	var none *UnavailableError
	want(t, "only others", errors.As(err, &none), true)

	sendRequest(t, p, Hint{Avoid: []string{"b:1"}}, outcomeFailure)
	want(t, "a is out", where(), "b:1")
	sendRequest(t, p, Hint{}, outcomeFailure)
	want(t, "the tier is out", where(), "c:1")
	sendRequest(t, p, Hint{}, outcomeFailure)
	want(t, "two tiers are out", where(), "d:1")
	sendRequest(t, p, Hint{}, outcomeFailure)
	_, err = p.Pick(t.Context(), Hint{})
	if !errors.As(err, &none) || none.RetryAfter <= 0 || none.RetryAfter > 2*time.Second || none.Endpoints != 4 {
		t.Errorf("all are out: %v", err)
	}
}

func newEndpoints(n int) []*endpoint {
	var list []*endpoint
	for i := range n {
		list = append(list, &endpoint{address: fmt.Sprintf("10.0.0.%d:80", i), spec: Endpoint{Weight: new(1)}})
	}
	return list
}

// Each endpoint's share of the table matches its weight within 3 %. Removing an endpoint moves few
// hashes other than its own.
func TestMaglevBalanceAndStability(t *testing.T) {
	for _, n := range []int{2, 3, 10, 50} {
		all := newEndpoints(n)
		all[0].spec.Weight = new(2)
		m := newMaglev(all)
		shares := make([]int, n)
		for _, i := range m.entries {
			shares[i]++
		}
		unit := float64(maglevSize) / float64(n+1)
		for i, got := range shares {
			expect := unit
			if i == 0 {
				expect = 2 * unit
			}
			if f := float64(got) / expect; f < 0.97 || f > 1.03 {
				t.Errorf("%d endpoints: %d has %.3f of its share", n, i, f)
			}
		}
		less := newMaglev(slices.Delete(slices.Clone(all), n/2, n/2+1))
		moved := 0
		for i := range m.entries {
			before, after := m.members[m.entries[i]], less.members[less.entries[i]]
			if before != after && before != all[n/2] {
				moved++
			}
		}
		if part := float64(moved) / maglevSize; part > 0.05 {
			t.Errorf("%d endpoints: one left, and %.1f %% of the others' hashes moved", n, 100*part)
		}
	}
}

// When an endpoint's breaker opens, its hashes spread evenly over the others, and no other hash moves.
func TestMaglevMovesOnlyHashesOfFailedEndpoint(t *testing.T) {
	synctest.Test(t, testMovesOnlyHashesOfFailedEndpoint) // the clock stands still, so no trial becomes due
}

func testMovesOnlyHashesOfFailedEndpoint(t *testing.T) {
	cfg := staticConfig(5)
	cfg.Policy, cfg.Breaker.Consecutive = PolicyMaglev, 1
	p := newTestPool(t, cfg)
	home := map[uint64]string{}
	r := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		hash := r.Uint64()
		home[hash] = sendRequest(t, p, Hint{Hash: hash}, outcomeSuccess)
		if again := sendRequest(t, p, Hint{Hash: hash}, outcomeSuccess); again != home[hash] {
			t.Fatalf("%x went to %s, then to %s", hash, home[hash], again)
		}
	}
	for sendRequest(t, p, Hint{Hash: r.Uint64()}, outcomeFailure) != "c:1" { // start over if another endpoint's breaker opened
		p = newTestPool(t, cfg)
	}
	to := map[string]int{}
	for hash, address := range home {
		now := sendRequest(t, p, Hint{Hash: hash}, outcomeSuccess)
		if address != "c:1" && now != address {
			t.Errorf("%x moved from %s to %s", hash, address, now)
		}
		if address == "c:1" {
			to[now]++
		}
	}
	for _, address := range []string{"a:1", "b:1", "d:1", "e:1"} {
		if to[address] < 150 || to[address] > 350 { // about 1000 in total, so 250 each
			t.Errorf("the hashes of c went to %v", to)
			break
		}
	}
}

func TestSlowStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, policy := range []string{PolicyRoundRobin, PolicyMaglev} {
			cfg := staticConfig(2)
			cfg.Policy, cfg.SlowStart = policy, new(10*time.Second)
			p := newTestPool(t, cfg)
			for _, e := range p.State().Endpoints {
				want(t, "share at the start", e.Share, 1)
			}
			if err := p.Apply(func() Config { c := staticConfig(3); c.Policy, c.SlowStart = policy, new(10*time.Second); return c }()); err != nil {
				t.Fatal(err)
			}
			rng := testseed.Rand(t)
			for _, step := range []struct{ after, low, high int }{{0, 5, 80}, {5, 95, 260}, {5, 250, 415}} { // finally 333 ± 15
				time.Sleep(time.Duration(step.after) * time.Second)
				got := 0
				for range 1000 {
					if sendRequest(t, p, Hint{Hash: rng.Uint64()}, outcomeSuccess) == "c:1" {
						got++
					}
				}
				if got < step.low || got > step.high {
					t.Errorf("%s: %d s later: %d of 1000, want %d to %d", policy, step.after, got, step.low, step.high)
				}
			}
		}
	})
}

// A reload keeps the state of the remaining endpoints and reports the removed ones.
func TestApplyKeepsState(t *testing.T) {
	var gone []string
	cfg := staticConfig(3)
	cfg.Breaker.Consecutive = 1
	cfg.Gone = func(address string) { gone = append(gone, address) }
	p := newTestPool(t, cfg)
	sendRequest(t, p, Hint{Avoid: []string{"b:1", "c:1"}}, outcomeFailure)
	held := pick(t, p, Hint{Avoid: []string{"a:1", "c:1"}})
	next := cfg
	next.Endpoints = []Endpoint{{Address: "A:1", Weight: new(7)}, {Address: "d:1"}}
	if err := p.Apply(next); err != nil {
		t.Fatal(err)
	}
	slices.Sort(gone)
	want(t, "gone", strings.Join(gone, " "), "b:1 c:1")
	want(t, "a's breaker", state(t, p, "a:1").Breaker, "open")
	want(t, "a's weight", state(t, p, "a:1").Weight, 7)
	held.Observe(outcomeSuccess)
	held.Done()
	next.Endpoints[0].Weight = new(-1)
	next.Policy = "fair"
	err := p.Apply(next)
	if err == nil || !strings.Contains(err.Error(), "endpoints[0].weight: -1 is out of range") || !strings.Contains(err.Error(), `"fair" is not a valid policy`) {
		t.Errorf("applied: %v", err)
	}
	want(t, "after a refusal", state(t, p, "a:1").Weight, 7)
}

// No policy chooses an endpoint with weight 0.
func TestWeightZero(t *testing.T) {
	for _, policy := range []string{PolicyEWMA, PolicyRoundRobin, PolicyLeastConnections, PolicyMaglev} {
		cfg := staticConfig(3)
		cfg.Policy = policy
		cfg.Endpoints[1].Weight = new(0)
		p := newTestPool(t, cfg)
		for i := range 50 {
			if address := sendRequest(t, p, Hint{Hash: uint64(i) * 1e15}, outcomeSuccess); address == "b:1" {
				t.Fatalf("%s: %s was asked", policy, address)
			}
		}
		want(t, policy+": its share", state(t, p, "b:1").Share, 0.0)
	}
}
