package cluster

// These tests run in a synctest bubble.

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyTheLastNodeStopsSearching(t *testing.T) {
	lose := func(_, b *testNode) { b.kill() }
	declareGone := func(a, b *testNode) {
		b.kill()
		a.Facts().Set(KindGone, "b", nil, time.Time{})
	}
	retire := func(_, b *testNode) { b.stop() }
	stopTogether := func(a, b *testNode) {
		a.SetPhase(Draining)
		b.stop()
	}
	for name, c := range map[string]struct {
		end                func(a, b *testNode)
		seed               string
		down               time.Duration
		damaged, searching bool
	}{
		"a gone seed":            {end: declareGone, seed: "10.0.0.2"},
		"a retired member":       {end: retire},
		"a forgotten member":     {end: retire, down: 2 * departedTTL},
		"a dead member":          {end: lose, searching: true},
		"a seed that has left":   {end: retire, seed: "10.0.0.2", searching: true},
		"an unknown seed":        {end: declareGone, seed: "10.0.0.9", searching: true},
		"an unresolved seed":     {end: declareGone, seed: "seed.test", searching: true},
		"a joint stop":           {end: stopTogether, searching: true},
		"a joint stop, long ago": {end: stopTogether, down: 2 * departedTTL, searching: true},
		"a damaged member list":  {end: lose, damaged: true, searching: true},
	} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T) {
				e := newMemNetwork()
				a, b := startServingPair(t, e)
				c.end(a, b)
				time.Sleep(time.Second)
				a.stop()
				time.Sleep(c.down)
				cfg := a.cfg
				if c.seed != "" {
					cfg.Seeds = []string{"10.0.0.1", c.seed}
				}
				if c.down > 0 {
					cfg.Seeds = nil // a node with seeds forgets nobody while it is alone
				}
				if c.damaged {
					os.WriteFile(filepath.Join(cfg.Dir, peersFile), []byte("[{"), 0o600)
				}
				a = startNode(t, e, cfg, Hooks{}, nil)
				time.Sleep(discoveryTimeout - time.Second)
				if c.down > 0 && !a.Searching() {
					t.Error("the search has ended, want time for forgotten nodes to find this one")
				}
				time.Sleep(30 * time.Second)
				if got := a.Searching(); got != c.searching {
					t.Errorf("searching: %v, want %v", got, c.searching)
				}
			})
		})
	}
}

func TestGoneEndsTheSearchAtOnce(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		a, b := startServingPair(t, e)
		b.kill()
		a.stop()
		a = startNode(t, e, a.cfg, Hooks{}, nil)
		time.Sleep(time.Minute)
		a.Facts().Set(KindGone, "b", nil, time.Time{})
		waitFor(t, time.Second, "the search ends", func() bool { return !a.Searching() })
	})
}

func TestLoneNodeWithSeedsRemembersDepartures(t *testing.T) {
	for _, gone := range []bool{false, true} {
		runInSynctest(t, func(t *testing.T) {
			e := newMemNetwork()
			a, b := startServingPair(t, e)
			b.stop()
			if gone {
				a.Facts().Set(KindGone, "b", nil, time.Time{})
			}
			time.Sleep(time.Second)
			a.stop()
			time.Sleep(2 * departedTTL)
			a = startNode(t, e, a.cfg, Hooks{}, nil)
			time.Sleep(10 * time.Second)
			if got := len(a.Members()); got != 2 {
				t.Errorf("gone %v: %d members, want 2", gone, got)
			}
		})
	}
}

func startServingPair(t *testing.T, e *memNetwork) (a, b *testNode) {
	a, b = startNode(t, e, config(t, 1), Hooks{}, nil), startNode(t, e, config(t, 2), Hooks{}, nil)
	waitFor(t, 20*time.Second, "linked", func() bool { return allConnected(a, b) })
	a.SetPhase(Serving)
	b.SetPhase(Serving)
	return a, b
}
