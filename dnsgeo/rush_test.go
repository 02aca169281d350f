package dnsgeo

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

const (
	rushNetworks  = 400
	rushHeartbeat = 500 * time.Millisecond
	rushTTL       = 20 * time.Second
)

// rush simulates a cluster whose visitors are all in Paris. Their resolvers keep an answer for rushTTL.
type rush struct {
	responder *Responder
	nodes     []Node
	now       time.Time
	beats     int
	answers   [rushNetworks]int // each network's node
	loads     []float64         // as the nodes report them; 1 is full
}

func newRush(t *testing.T, nodes []Node) *rush {
	r := &rush{nodes: nodes, now: time.Now(), loads: make([]float64, len(nodes))}
	r.responder = newTestResponder(t, Config{}, &r.nodes)
	r.run(0, rushTTL)
	return r
}

// run lets visitors come for d, with a demand in multiples of one node's capacity. It returns each node's
// lowest demand, and the mean of what all of them served.
func (r *rush) run(demand float64, d time.Duration) (lowest []float64, served float64) {
	lowest = slices.Repeat([]float64{demand}, len(r.nodes))
	beats := int(d / rushHeartbeat)
	for range beats {
		r.now = r.now.Add(rushHeartbeat)
		r.responder.refreshFleet(r.now)
		r.renewExpiredAnswers()
		demands := make([]float64, len(r.nodes))
		for _, node := range r.answers {
			demands[node] += demand / rushNetworks
		}
		for i, got := range demands {
			r.report(i, got)
			lowest[i] = min(lowest[i], got)
			served += min(got, 1) / float64(beats)
		}
	}
	return lowest, served
}

func (r *rush) renewExpiredAnswers() {
	const beatsPerTTL = int(rushTTL / rushHeartbeat)
	name := &dynamicName{nodesPerAnswer: 1, sitesPerAnswer: 1}
	f := r.responder.snap.Load().fleet
	r.beats++
	for network := r.beats % beatsPerTTL; network < rushNetworks; network += beatsPerTTL {
		client := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(network >> 8), byte(network), 0}), 24)
		r.answers[network] = pickNodes(new(paris()), client, f, name, onlyIPv4, nil).nodes[ipv4][0]
	}
}

// report updates a node's load as server/gate does: it is a moving average, in which refusals count as 140 %.
func (r *rush) report(node int, demand float64) {
	if demand > 1 {
		demand = 1.4
	}
	r.loads[node] += (demand - r.loads[node]) / 12
	r.nodes[node].Load = int(100 * r.loads[node])
}

// oneNodePerSite returns a node each in Frankfurt, Washington and Narita.
func oneNodePerSite() []Node {
	all := threeSites()
	return []Node{all[0], all[2], all[4]}
}

func TestRushLeavesNoNodeIdle(t *testing.T) {
	testlevel.SkipRace(t)
	cold := oneNodePerSite()
	for i := range cold {
		cold[i].Cold = true
	}
	for name, nodes := range map[string][]Node{"three nodes": oneNodePerSite(), "six nodes": threeSites(), "cold nodes": cold} {
		for _, times := range []float64{1.1, 1.33, 2, 5} {
			r := newRush(t, slices.Clone(nodes))
			capacity := float64(len(nodes))
			r.run(times*capacity, 3*time.Minute)
			lowest, served := r.run(times*capacity, 10*time.Minute)
			if slices.Min(lowest) < 0.5 || served < 0.95*capacity {
				t.Errorf("%s at %v times their capacity: their lowest demands are %.2f, and they serve %.2f; want 0.5 each, and %.2f",
					name, times, lowest, served, 0.95*capacity)
			}
			if sheds := r.sheds(); slices.Min(sheds) > 0 {
				t.Errorf("%s at %v times their capacity shed %d %%, want one that keeps its own clients", name, times, sheds)
			}
		}
	}
}

func (r *rush) sheds() (all []int) {
	for _, n := range r.responder.snap.Load().fleet.nodes {
		all = append(all, n.Shed)
	}
	return all
}

func TestRushOnOneNodeMovesToTheOthers(t *testing.T) {
	r := newRush(t, oneNodePerSite())
	r.run(1.6, 2*time.Minute)
	if _, served := r.run(1.6, 20*time.Minute); served < 1.59 {
		t.Errorf("%.2f of 1.6 is served, want all", served)
	}
	r.run(0.5, 30*time.Minute)
	if lowest, _ := r.run(0.5, time.Minute); lowest[0] < 0.49 {
		t.Errorf("after the rush, the nearest node gets %.2f of 0.5, want all", lowest[0])
	}
}

func TestNodesShedOnlyIfOneInTheAnswersHasRoom(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Node)
		want   int
	}{
		"idle":        {func(*Node) {}, shedStep},
		"full":        {func(n *Node) { n.Load = 90 }, 0},
		"dead":        {func(n *Node) { n.Excluded = ExcludedDead }, 0},
		"cold":        {func(n *Node) { n.Cold = true }, 0},
		"unreachable": {func(n *Node) { n.Unreachable = netip.MustParseAddrPort("192.0.2.21:443") }, 0},
	} {
		r := newRush(t, oneNodePerSite())
		r.nodes[0].Load = 100
		r.nodes[1].Load = 100
		c.change(&r.nodes[2])
		r.responder.refreshFleet(r.now)
		if got := r.sheds()[0]; got != c.want {
			t.Errorf("the third node is %s: the first sheds %d %%, want %d %%", name, got, c.want)
		}
	}
}

// Otherwise it would come back with no clients, and need half an hour to regain them.
func TestNodeThatDiesInARushShedsNoMore(t *testing.T) {
	r := newRush(t, oneNodePerSite())
	r.nodes[0].Load = 140
	r.nodes[0].Excluded = ExcludedDead
	r.responder.refreshFleet(r.now)
	if got := r.sheds()[0]; got != 0 {
		t.Errorf("it sheds %d %%, want 0", got)
	}
}

func TestClientsThatAllSitesShedAreSpread(t *testing.T) {
	r := newRush(t, oneNodePerSite())
	for _, n := range r.nodes {
		r.responder.shedders[n.Name] = &shedder{percent: 100, nextStepAt: r.now.Add(time.Hour)}
	}
	r.run(3, rushTTL)
	if lowest, _ := r.run(3, rushTTL); slices.Min(lowest) < 0.8 {
		t.Errorf("the nodes get %.2f, want about 1 each", lowest)
	}
}
