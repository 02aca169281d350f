package purge

// sim_share_test.go simulates fetches between nodes. Any node may fetch from any other, over one or two
// hops, which covers every disagreement about owners.

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// barrierMode selects how much of the barrier the nodes enforce.
type barrierMode int

const (
	fullBarrier barrierMode = iota
	noBarrier
	barrierWithoutUnwritten // the barrier omits own purges that are not yet written
)

// simSharing is the state of fetches between nodes. It has its own random generator, so that a seed
// produces the same faults in every barrierMode.
type simSharing struct {
	rng                           *rand.Rand
	mode                          barrierMode
	fetchesServed, fetchesRefused int
}

func (s *sim) hopDelay() time.Duration {
	return time.Duration(s.sharing.rng.Int64N(int64(20 * time.Millisecond)))
}

func (s *sim) randomPeerFetch(n *simNode) {
	if n.up {
		s.fetchViaPeers(n, s.sharing.rng.IntN(simURLs), 1+s.sharing.rng.IntN(2), func(int) {})
	}
}

// fetchViaPeers fetches and stores a URL. It calls done with the time when the content left the origin.
func (s *sim) fetchViaPeers(n *simNode, url, hops int, done func(began int)) {
	order, life, lost := n.cache.order, n.startCount, s.newestLostPurgeTime(n, url)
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
	barrier := n.machine.encodeBarrier(own)
	switch s.sharing.mode {
	case noBarrier:
		barrier = nil
	case barrierWithoutUnwritten:
		barrier = n.machine.encodeBarrier(0)
	}
	deadline := s.now + 200*time.Millisecond
	var await func()
	await = func() {
		switch {
		case !s.connected(n, owner) || s.now > deadline:
			s.sharing.fetchesRefused++
			fromOrigin()
		case !owner.machine.reachedBarrier(n.name, barrier):
			s.after(20*time.Millisecond, await)
		default:
			s.sharing.fetchesServed++
			s.servePeer(owner, url, hops-1, arrive)
		}
	}
	s.after(s.hopDelay(), await)
}

// newestLostPurgeTime returns the time of the newest purge of a URL that no barrier of a node includes,
// although old receipts list the node.
func (s *sim) newestLostPurgeTime(n *simNode, url int) (made int) {
	for _, p := range s.purges {
		if p.url == url && (n.lostWithLog(p) || s.expiredUnshared(n, p)) {
			made = max(made, p.createdAt)
		}
	}
	return made
}

// lostWithLog reports whether the node lost a purge with its log and has not learned of it again.
func (n *simNode) lostWithLog(p *simPurge) bool {
	if p.source.Number > n.lostPositions[p.source.Log] {
		return false
	}
	t := n.machine.logs[p.source.Log]
	return t == nil || t.highestKnownNumber < p.source.Number
}

// expiredUnshared reports whether a purge is too old for n to offer it to a node that still lacks it.
func (s *sim) expiredUnshared(n *simNode, p *simPurge) bool {
	if !s.expiredOutOfReach(n, p) {
		return false
	}
	log := p.source.Log
	if t := n.machine.logs[log]; t != nil && !n.machine.isOld(log, t, s.cfg.omitRetiredLogAfter) {
		return false
	}
	return slices.ContainsFunc(s.nodes, func(other *simNode) bool {
		return max(other.log.durableNumber(log), other.evictedLogs[log]) < p.source.Number
	})
}

// loseLog records the positions that a node had guaranteed before its log was wiped.
func (n *simNode) loseLog() {
	if n.lostPositions == nil {
		n.lostPositions = map[Incarnation]uint64{}
	}
	for _, vouched := range []map[Incarnation]uint64{n.reportedPositions, n.reportedCatchUpTargets, n.evictedLogs} {
		for log, number := range vouched {
			n.lostPositions[log] = max(n.lostPositions[log], number)
		}
	}
}

// servePeer responds to a peer with the oldest copy that the node would serve, or fetches the URL.
func (s *sim) servePeer(n *simNode, url, hops int, done func(began int)) {
	oldest := 0
	for _, o := range n.disk.objects {
		if o.url == url && n.cache.isUnpurged(o) && o.order >= n.cache.fenceOrder && (oldest == 0 || o.fetchedAt < oldest) {
			oldest = o.fetchedAt
		}
	}
	if oldest == 0 {
		s.fetchViaPeers(n, url, hops, done)
		return
	}
	done(oldest)
}

// store adds a fetched object, unless it was purged meanwhile.
func (n *simNode) store(o simObject) {
	if n.cache.isUnpurged(o) && o.order >= n.cache.sweptOrder {
		n.disk.objects = append(n.disk.objects, o)
	}
}

// The simulation detects purged content being served if the barrier is removed or weakened.
func TestSimulationNeedsBarrier(t *testing.T) {
	const seeds = 10
	for name, rule := range map[string]barrierMode{"no barrier": noBarrier, "numbered purges only": barrierWithoutUnwritten} {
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
