package certs

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

func numberedNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("www%d.example.test", i))
	}
	return names
}

func TestEachNameIsOrderedOnceWithOneAccount(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		names := numberedNames(30)
		nodes := w.startAll("abcd", configFor(names...))
		advance(2 * time.Second)
		equal(t, "orders stay within the limit", len(w.loggedAttempts()) <= len(nodes)*ordersMax, true)
		advance(time.Minute)
		equal(t, "orders", len(w.loggedAttempts()), len(names))
		for _, a := range w.loggedAttempts() {
			w.commonSerial(a.name, nodes...)
			equal(t, "account", a.account, w.loggedAttempts()[0].account)
		}
	})
}

// All these certificates have the same NotBefore, yet each must replace the previous one.
func TestConcurrentClaimsHaveOneWinner(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startAll("abcd", configFor(testHost))
		advance(10 * time.Second)
		for round := range 10 {
			before := w.commonSerial(testHost, nodes...)
			var calls sync.WaitGroup
			for _, n := range nodes {
				calls.Go(func() { n.Renew(t.Context(), testHost, KeepOld) })
			}
			calls.Wait()
			equal(t, "orders", len(w.loggedAttempts()), round+2)
			equal(t, "replaced", w.commonSerial(testHost, nodes...) != before, true)
		}
	})
}

func TestRenewalInTheLastThirdDuringAPartition(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startAll("abcd", configFor(testHost))
		advance(39 * time.Minute)
		old := w.commonSerial(testHost, nodes...)
		equal(t, "orders", len(w.loggedAttempts()), 1)
		w.mu.Lock()
		equal(t, "polls of renewal information", w.ariPolls, 2)
		w.mu.Unlock()
		w.network.Partition(func(from, to string) bool { return (from < "c") != (to < "c") })
		advance(2 * time.Minute)
		equal(t, "both sides renewed", w.commonSerial(testHost, nodes[:2]...) != old && w.commonSerial(testHost, nodes[2:]...) != old, true)
		w.network.Partition(nil)
		advance(syncInterval)
		w.commonSerial(testHost, nodes...)
		equal(t, "orders", len(w.loggedAttempts()), 3)
	})
}

func TestOrdererStopsAfterReachingOnePeer(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		a := w.start("a", configFor(testHost))
		advance(startupWait + time.Second)
		others := w.startAll("bc", configFor(testHost))
		advance(2 * time.Second)
		w.network.Partition(func(from, to string) bool { return from+to == "ac" })
		advance(time.Second)
		a.stop()
		advance(15 * time.Second)
		w.commonSerial(testHost, a, others[0], others[1])
		equal(t, "orders", len(w.loggedAttempts()), 1)
	})
}

func TestBackoffIsClusterWide(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.setOrderError(refuseAll)
		nodes := w.startAll("abcde", configFor(testHost))
		advance(30 * time.Second)
		nodes = append(nodes, w.start("late", configFor(testHost)))
		advance(20 * time.Minute)
		seen := w.loggedAttempts()
		equal(t, "4 or 5 attempts", len(seen) == 4 || len(seen) == 5, true)
		for i := 1; i < len(seen); i++ {
			equal(t, "the wait doubles", seen[i].at.Sub(seen[i-1].at) >= time.Minute<<(i-1), true)
		}
		for _, n := range nodes {
			equal(t, "ready", n.Ready(), true)
			equal(t, "error", n.FailingNames()[0].LastError, "refused [2J ")
		}
	})
}

// After a step of the wall clock, the stored time of the next attempt is off by that step.
func TestBackoffSurvivesAClockStep(t *testing.T) {
	for _, step := range []time.Duration{-24 * time.Hour, -time.Hour, time.Hour, 24 * time.Hour} {
		t.Run(step.String(), func(t *testing.T) {
			simulate(t, func(t *testing.T, w *testCluster) {
				w.setOrderError(refuseAll)
				n := w.start("", configFor(testHost))
				advance(30 * time.Second)
				n.mu.Lock()
				for _, j := range n.jobs {
					j.failure = j.failure.movedBy(-step)
				}
				n.mu.Unlock()
				advance(20 * time.Minute)
				seen := w.loggedAttempts()
				equal(t, "4 or 5 attempts", len(seen) == 4 || len(seen) == 5, true)
				for i := 1; i < len(seen); i++ {
					equal(t, "the wait doubles", seen[i].at.Sub(seen[i-1].at) >= time.Minute<<(i-1), true)
				}
			})
		})
	}
}

func TestRetriesNeverEnd(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.setOrderError(refuseAll)
		w.start("", configFor(testHost))
		last := time.Now()
		advance(35 * 24 * time.Hour)
		for _, a := range append(w.loggedAttempts(), loggedAttempt{at: time.Now()}) {
			equal(t, "the wait is limited", a.at.Sub(last) < backoffMax+time.Minute, true)
			last = a.at
		}
	})
}

func TestNodeThatCannotReachTheCADoesNotBlockAName(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.setOrderError(func(node string) error {
			return map[string]error{w.loggedAttempts()[0].node: errors.New("no route")}[node]
		})
		nodes := w.startAll("abc", configFor(testHost))
		advance(3 * time.Minute)
		w.commonSerial(testHost, nodes...)
		equal(t, "failing names", len(nodes[0].FailingNames()), 0)
	})
}

func TestChangedMethodEndsBackoffButNotRetryAfter(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		cfg := configFor(testHost)
		w.setOrderError(refuseAll)
		nodes := w.startAll("ab", cfg)
		reload := func(email string, wait time.Duration, attempts int) {
			t.Helper()
			cfg.ACME.Email = email
			for _, n := range nodes {
				n.Apply(cfg)
			}
			advance(wait)
			equal(t, "attempts", len(w.loggedAttempts()), attempts)
		}
		advance(10 * time.Second)
		reload("", 10*time.Second, 1)
		w.setOrderError(func(string) error {
			return unavailableError{error: errors.New("429"), retryAt: time.Now().Add(10 * time.Minute)}
		})
		reload("a@example.test", 10*time.Second, 2)
		w.setOrderError(nil)
		reload("b@example.test", 9*time.Minute, 2)
		advance(2 * time.Minute)
		w.commonSerial(testHost, nodes...)
	})
}

func TestRevocationWaitsForTheReplacement(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startAll("abc", configFor(testHost))
		advance(30 * time.Second)
		stolen := w.commonSerial(testHost, nodes...)
		w.setOrderError(refuseAll)
		_, err := nodes[0].Renew(t.Context(), testHost, RevokeReplaced)
		equal(t, "failed", err != nil, true)
		advance(time.Minute)
		equal(t, "pending", nodes[0].PendingRevocations(), 1)
		w.setOrderError(nil)
		advance(6 * time.Minute)
		equal(t, "replaced", w.commonSerial(testHost, nodes...) != stolen, true)
		equal(t, "revoked", strings.Join(w.revoked, " "), stolen)
		equal(t, "pending", nodes[0].PendingRevocations(), 0)
	})
}

func TestAccountInUseIsSavedByTheNodeThatProposedIt(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startAll("ab", Config{Share: true, ACME: ACME{CA: testCA, Hosts: true}})
		advance(time.Second)
		proposer := nodes[1]
		account := must(proposer.getOrCreateAccount(proposer.settings.Load()))
		proposer.merge("a", update{Records: [][]byte{account.encode()}})
		equal(t, "account files", len(glob(proposer.store.dir, "*/account-*.pem")), 1)
	})
}

func TestReadiness(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		a := w.start("a", configFor(testHost))
		advance(time.Minute)
		w.setOrderError(refuseAll)
		w.network.Partition(func(string, string) bool { return true })
		b := w.start("b", configFor(testHost, "wrong.example.test"))
		advance(5 * time.Second)
		equal(t, "ready before copying", b.Ready(), false)
		equal(t, "orders", len(w.loggedAttempts()), 1)
		w.network.Partition(nil)
		advance(2 * time.Second)
		equal(t, "ready although no node has one name", b.Ready(), true)
		w.commonSerial(testHost, a, b)

		w.network.Partition(func(string, string) bool { return true })
		c := w.start("c", configFor(testHost))
		advance(startupWait + 5*time.Second)
		equal(t, "ready although no peer is reachable", c.Ready(), true)
	})
}

func TestNodesThatDoNotShare(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		cfg := configFor(testHost)
		a, plain := w.start("a", cfg), w.start("plain", configFor())
		cfg.Share = false
		private := w.start("private", cfg)
		advance(3 * time.Minute)
		equal(t, "own certificate", w.commonSerial(testHost, a) != w.commonSerial(testHost, private), true)
		equal(t, "own account", w.loggedAttempts()[0].account != w.loggedAttempts()[1].account, true)
		equal(t, "records of a node without ACME", len(plain.store.all()), 0)
		for _, path := range []string{pathClaim, pathChallenge, pathUpdate, pathCompare, pathFetch, pathStatus} {
			equal(t, path+" is refused", isSharingDisabled(a.call(t.Context(), "private", path, nil, nil)), true)
		}
		equal(t, "reason", a.List(t.Context()).Unavailable["private"], "it has server.tls.share: false")

		var hints string
		for _, name := range []string{testHost, "file.example.test"} {
			a.Apply(configFor(name))
			a.announceChallenge(t.Context(), challenge{Type: acme.ChallengeTypeHTTP01, Name: name, Response: "token.account"}, func(h string) { hints += h })
			equal(t, "own challenge", a.HTTPChallenge(name, "token"), "token.account")
			equal(t, "response without ACME for "+name, plain.HTTPChallenge(name, "token") != "", name == testHost)
			equal(t, "response without sharing", private.HTTPChallenge(name, "token"), "")
		}
		equal(t, hints, strings.Contains(hints, "node private cannot") && strings.Contains(hints, "certificate file"), true)
	})
}

func TestCertificateIsServedUntilItsReplacementExists(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"another CA": func(c *Config) { c.ACME.CA = "https://other.test/dir" },
		"a wildcard": func(c *Config) { c.HostNames = append(c.HostNames, "*.example.test") },
	} {
		simulate(t, func(t *testing.T, w *testCluster) {
			cfg := Config{ACME: ACME{CA: testCA, Hosts: true}, HostNames: []string{testHost}}
			n := w.start("", cfg)
			advance(time.Minute)
			old := w.commonSerial(testHost, n)
			w.setOrderError(refuseAll)
			change(&cfg)
			n.Apply(cfg)
			advance(30 * time.Second)
			equal(t, name+" that fails", w.commonSerial(testHost, n), old)
			w.setOrderError(nil)
			advance(2 * time.Minute)
			equal(t, name+" takes over", w.commonSerial(testHost, n) != old, true)

			n.Apply(configFor())
			equal(t, "certificate of a removed name", servedSerial(n.Manager, testHost), "")
			advance(2 * time.Hour)
			equal(t, "attempts", len(w.loggedAttempts()), 3)
			equal(t, "expired files", len(glob(n.store.dir, "*/*.test.pem")), 0)
		})
	}
}

func TestChallengeLimits(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.start("", configFor())
		add := func(kind, response string, done bool) bool {
			_, err := n.serveChallenge("peer", challenge{kind, testHost, response, done})
			return err == nil
		}
		equal(t, "markup is accepted", add("http-01", "a.<b>", false), false)
		equal(t, "an unknown type is accepted", add("other-01", "a.b", false), false)
		add("tls-alpn-01", "first.a", false)
		add("tls-alpn-01", "second.a", false)
		add("tls-alpn-01", "first.a", true)
		equal(t, "another order's challenge stays", n.ALPNChallenge(testHost) != nil, true)
		equal(t, "it is served over HTTP", n.HTTPChallenge(testHost, ""), "")
		add("tls-alpn-01", "second.a", true)
		for i := range challengesMax + 1 {
			equal(t, "accepted", add("http-01", fmt.Sprint(i, ".a"), false), i < challengesMax)
		}
		equal(t, "rejected", n.stats.Rejected.Load(), 3)
		equal(t, "response for another name", n.HTTPChallenge("other.test", "7"), "")
		advance(challengeTTL + time.Second)
		equal(t, "expired response", n.HTTPChallenge(testHost, "7"), "")
		equal(t, "accepted after the others expired", add("http-01", "new.a", false), true)
	})
}
