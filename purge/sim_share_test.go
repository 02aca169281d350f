package purge

// Nodes of the simulation fetch from each other. Any node may ask any other, over one hop or
// two, which covers every disagreement about owners.

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// simRule is how much of the barrier the nodes apply.
type barrierMode int

const (
	fullBarrier barrierMode = iota
	noBarrier
	numberedOnly // the barrier leaves out own purges that are not written yet
)

// simSharing has its own random numbers, so that a seed tells the same story of faults
// under every rule.
type simSharing struct {
	rng             *rand.Rand
	mode            barrierMode
	served, refused int
}

func (s *sim) hopDelay() time.Duration {
	return time.Duration(s.sharing.rng.Int64N(int64(20 * time.Millisecond)))
}

// share has a node fetch a URL through other nodes.
func (s *sim) randomPeerFetch(n *simNode) {
	if n.up {
		s.fetchViaPeers(n, s.sharing.rng.IntN(simURLs), 1+s.sharing.rng.IntN(2), func(int) {})
	}
}

// borrow fetches and stores a URL, and tells done when the content left the origin.
func (s *sim) fetchViaPeers(n *simNode, url, hops int, done func(began int)) {
	order, life, lost := n.cache.order, n.startCount, s.lostPurge(n, url)
	arrive := func(began int) {
		s.afterIfAlive(n, s.hopDelay(), func() {
			if n.startCount == life {
				n.store(simObject{url, order, began, lost})
				done(began)
			}
		})
	}
	fromOrigin := func() { s.contentClock++; arrive(s.contentClock) }
	owner := s.nodes[s.sharing.rng.IntN(len(s.nodes))]
	own, ok := n.log.highestOwnNumber()
	if hops == 0 || !n.reachable[owner.name] || !ok || !n.machine.mayFetchFromPeers() {
		fromOrigin()
		return
	}
	barrier := n.machine.barrier(own)
	switch s.sharing.mode {
	case noBarrier:
		barrier = nil
	case numberedOnly:
		barrier = n.machine.barrier(0)
	}
	deadline := s.now + 200*time.Millisecond
	var await func()
	await = func() {
		switch {
		case !s.connected(n, owner) || s.now > deadline:
			s.sharing.refused++
			fromOrigin()
		case !owner.machine.reachedBarrier(n.name, barrier):
			s.after(20*time.Millisecond, await)
		default:
			s.sharing.served++
			s.servePeer(owner, url, hops-1, arrive)
		}
	}
	s.after(s.hopDelay(), await)
}

// lostPurge returns when the newest purge of a URL was made that a node lost with its log and
// has not heard of again. No barrier can name it, though old receipts list the node.
func (s *sim) lostPurge(n *simNode, url int) (made int) {
	for _, p := range s.purges {
		if p.url == url && p.source.Number <= n.lost[p.source.Log] {
			if t := n.machine.logs[p.source.Log]; t == nil || t.highest < p.source.Number {
				made = max(made, p.createdAt)
			}
		}
	}
	return made
}

// loseLog notes what a node had vouched for when its log was wiped.
func (n *simNode) loseLog() {
	if n.lost == nil {
		n.lost = map[Incarnation]uint64{}
	}
	for _, vouched := range []map[Incarnation]uint64{n.reported, n.reportedGoals, n.evicted} {
		for log, number := range vouched {
			n.lost[log] = max(n.lost[log], number)
		}
	}
}

// lend answers with the oldest content that the node would serve, or fetches.
func (s *sim) servePeer(n *simNode, url, hops int, done func(began int)) {
	oldest := 0
	for _, o := range n.disk.objects {
		if o.url == url && n.cache.live(o) && o.order >= n.cache.fence && (oldest == 0 || o.fetchedAt < oldest) {
			oldest = o.fetchedAt
		}
	}
	if oldest == 0 {
		s.fetchViaPeers(n, url, hops, done)
		return
	}
	done(oldest)
}

// keep stores what was fetched, unless it was purged meanwhile.
func (n *simNode) store(o simObject) {
	if n.cache.live(o) && o.order >= n.cache.swept {
		n.disk.objects = append(n.disk.objects, o)
	}
}

// The oracle finds purged content when the barrier is taken out, or only weakened.
func TestSimulationNeedsBarrier(t *testing.T) {
	const seeds = 10
	for name, rule := range map[string]barrierMode{"no barrier": noBarrier, "numbered purges only": numberedOnly} {
		found := 0
		for seed := range uint64(seeds) {
			if strings.Contains(runScenarioWith(t, seed, rule, false).failure, "purged at") {
				found++
			}
		}
		t.Logf("%s: purged content is served in %d of %d seeds", name, found, seeds)
		if found == 0 {
			t.Errorf("%s: the oracle finds nothing", name)
		}
	}
}
