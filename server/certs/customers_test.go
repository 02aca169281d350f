package certs

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

// addCustomers gives the nodes a certificate for each name. They are due in order, spread over the next 15 minutes.
func addCustomers(names []string, nodes ...*simNode) {
	for i, name := range names {
		r := testRecord(testCAID, name, -39*time.Minute+15*time.Minute*time.Duration(i)/time.Duration(len(names)))
		for _, n := range nodes {
			must(n.putRecord(r))
		}
	}
	for _, n := range nodes {
		n.wake()
	}
}

func TestAnyNodeRenewsOnDemand(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startOnDemand("abc")
		nodes[0].visit(customer)
		advance(time.Second)
		old := w.commonSerial(customer, nodes...)
		nodes[0].stop()
		w.app.set(http.StatusOK) // renewals need no check
		advance(41 * time.Minute)
		equal(t, "renewed", w.commonSerial(customer, nodes[1:]...) != old, true)
		equal(t, "orders", len(w.loggedAttempts()), 2)
		equal(t, "questions", w.app.questions(customer), 2)
	})
}

func TestOnlyAnEmptyNodeWaitsForCertificatesOnDemand(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startOnDemand("ab")
		nodes[0].visit(customer)
		w.app.set(http.StatusServiceUnavailable)
		w.network.Partition(func(from, to string) bool { return from == "c" || to == "c" })
		data := t.TempDir()
		empty := w.startIn(data, "c", onDemand())
		advance(3 * time.Second)
		equal(t, "ready without the certificate", empty.Ready(), false)
		w.network.Partition(nil)
		advance(8 * time.Second)
		equal(t, "ready", empty.Ready(), true)
		w.commonSerial(customer, nodes[0], empty)
		empty.stop()

		// A node applies its settings before it loads the data directory.
		node := testNode("c", data)
		node.Cluster = empty
		restarted := New(node, empty.log)
		equal(t, "apply", restarted.Apply(onDemand()), nil)
		restarted.Load()
		equal(t, "ready after a restart", restarted.Ready(), true)
		equal(t, "certificate", servedSerial(restarted, customer), servedSerial(empty.Manager, customer))
		equal(t, "a new name while the application is down", nodes[0].visit("www1.example.test"), gotDefault)
		equal(t, "orders", len(w.loggedAttempts()), 1)
	})
}

func TestCustomerLeaves(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.start("", onDemand())
		advance(time.Second)
		n.visit(customer)
		n.visit("www1.example.test")
		w.app.set(0, customer)
		advance(59 * time.Minute)
		equal(t, "before the expiry", n.visit(customer), gotOwn)
		wantFault(t, "", n)
		advance(3 * time.Minute)
		equal(t, "after the expiry", n.visit(customer), gotDefault)
		equal(t, "listed", n.List(t.Context()).Total, 1)
		equal(t, "orders", len(w.ordersFor(customer)), 1)

		questions, file := w.app.questions(customer), n.store.path(key{testCAID, customer})
		advance(expiredRetention - 5*time.Minute)
		_, err := os.Stat(file)
		equal(t, "error for its file within a day", err, nil)
		advance(10 * time.Minute)
		_, err = os.Stat(file)
		equal(t, "its file is deleted", errors.Is(err, os.ErrNotExist), true)
		equal(t, "questions after the end", w.app.questions(customer), questions)
	})
}

func TestRefusalThatEndsLosesNoCertificate(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusServiceUnavailable} {
		simulate(t, func(t *testing.T, w *testCluster) {
			nodes := w.startOnDemand("abc")
			nodes[0].visit(customer)
			w.app.set(status)
			advance(55 * time.Minute)
			equal(t, "a fault is reported", nodes[0].DemandFault() != nil, true)
			equal(t, "orders", len(w.loggedAttempts()), 1)
			w.app.set(0)
			for range 20 {
				advance(30 * time.Second)
				w.commonSerial(customer, nodes...)
			}
			equal(t, "orders", len(w.loggedAttempts()), 2)
			wantFault(t, "", nodes...)
		})
	}
}

func TestCustomersWhoMovedAwayAreNoFault(t *testing.T) {
	count := 1000
	if testing.Short() || testlevel.Race {
		count = 120
	}
	simulate(t, func(t *testing.T, w *testCluster) {
		w.movedSuffix = "7.example.test"
		w.lookupsFail = true // so each of these failures counts
		w.pointDNSAt("it points elsewhere")
		data := t.TempDir()
		n := w.startIn(data, "", onDemand())
		addCustomers(numberedNames(count), n)
		for range 18 * 60 {
			advance(time.Second)
			wantFault(t, "", n)
		}
		equal(t, "renewed", int(n.stats.Obtained.Load()), count*9/10)

		// After a restart, only the failing names are due, and all at once.
		n.store.flush(t.Context())
		n.stop()
		before := len(w.loggedAttempts())
		n = w.startIn(data, "", onDemand())
		for range 3 * 60 {
			advance(time.Second)
			wantFault(t, "", n)
		}
		equal(t, "each is tried again", len(w.loggedAttempts())-before >= count/10, true)
	})
}

// A customer may be the only one, or have many names that are due together.
func TestEveryNameMayMoveAway(t *testing.T) {
	for _, count := range []int{1, failedRenewalsMax + 2} {
		simulate(t, func(t *testing.T, w *testCluster) {
			nodes := w.startOnDemand("ab")
			w.pointDNSAt("it points elsewhere")
			names := numberedNames(count)
			addCustomers(names, nodes...)
			for second := 0; second < 40*60; second += 10 {
				if second == 16*60 {
					equal(t, "the last name was tried", len(w.ordersFor(names[count-1])) > 0, true)
					w.app.set(0, names...) // the application deletes the customer afterwards
				}
				advance(10 * time.Second)
				wantFault(t, "", nodes...)
			}
		})
	}
}

func TestOperatorsFaultIsReportedBesideANameThatMovedAway(t *testing.T) {
	faults := map[string]func(w *testCluster){
		"a refusal": func(w *testCluster) { w.app.set(http.StatusNotFound) },
		"a refusal behind NAT, where all names seem to point elsewhere": func(w *testCluster) {
			w.app.set(http.StatusNotFound)
			w.mu.Lock()
			defer w.mu.Unlock()
			w.movedSuffix = ""
		},
		"a failure at the CA": func(w *testCluster) {
			w.setNameError(func(string) error { return errors.New("the account is blocked") })
		},
	}
	for name, begin := range faults {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *testCluster) {
				w.movedSuffix = customer
				w.pointDNSAt("it points elsewhere")
				nodes := w.startOnDemand("ab")
				addCustomers(numberedNames(2), nodes...)
				advance(5 * time.Minute)
				wantFault(t, "", nodes...)
				begin(w)
				advance(5 * time.Minute)
				wantFault(t, "all renewals fail, such as www1.", nodes...)
			})
		})
	}
}

func TestWrongPathIsOneFault(t *testing.T) {
	for count, want := range map[int]string{3: "all renewals fail", 30: "the last 10 renewals failed"} {
		simulate(t, func(t *testing.T, w *testCluster) {
			wrong := onDemand()
			wrong.ACME.Ask.Path = "/wrong"
			nodes := w.startAll("abc", wrong)
			advance(time.Second)
			addCustomers(numberedNames(count), nodes...)
			advance(5*time.Minute + 20*time.Second) // one of 3 is due, or nine of 30
			wantFault(t, "", nodes...)
			advance(6 * time.Minute)
			wantFault(t, want, nodes...)
			equal(t, "orders", len(w.loggedAttempts()), 0)

			for _, n := range nodes {
				equal(t, "reload", n.Apply(onDemand()), nil)
			}
			advance(15 * time.Second)
			wantFault(t, "", nodes...)
			equal(t, "orders at once after the fix", len(w.ordersFor(customer)), 1)
		})
	}
}

func TestRefusedNameIsRevokedOnlyIfNamed(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.startOnDemand("ab")[0]
		names := []string{customer, "www1.example.test", "nohost.example.test"}
		addCustomers(names, n)
		var serials []string
		for _, name := range names {
			serials = append(serials, servedSerial(n.Manager, name))
		}
		w.app.set(0, names[1])
		for i, name := range names {
			_, err := n.Renew(t.Context(), name, RevokeReplaced)
			equal(t, name+" is refused", errors.Is(err, errRefused), i > 0)
		}
		advance(5 * time.Minute)
		equal(t, "revoked", slices.Equal(w.revoked, serials[:1]), true)
		equal(t, "pending revocations", n.PendingRevocations(), 0)

		for _, name := range names[1:] {
			_, err := n.Renew(t.Context(), name, RevokeEvenIfRefused)
			equal(t, "the operator is told", strings.Contains(fmt.Sprint(err), "now revoked"), true)
		}
		equal(t, "revoked", slices.Equal(w.revoked, serials), true)
		equal(t, "questions about a name without a host", w.app.questions("nohost"), 0)
	})
}

func TestNodeWithoutAskOnlyStores(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		const own = "own.example.test" // the application refuses it
		asking, plain := w.start("a", onDemand()), w.start("b", configFor(own))
		advance(10 * time.Second)
		equal(t, "with ask", asking.visit(customer), gotOwn)
		advance(time.Second)
		equal(t, "without ask", plain.visit(customer), gotDefault)
		equal(t, "stored", plain.store.get(key{testCAID, customer}) != nil, true)

		_, err := asking.Renew(t.Context(), own, KeepOld)
		equal(t, "refused", errors.Is(err, errRefused), true)
		equal(t, "failing names on the node that lists it", len(plain.FailingNames()), 0)
		advance(41 * time.Minute)
		equal(t, "its orders", len(w.ordersFor(own)), 2)
		equal(t, "orders on demand", len(w.ordersFor(customer)), 2)
	})
}

func TestWildcardReplacesCertificatesOnDemand(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.start("", onDemand())
		advance(time.Second)
		n.visit(customer)
		own := servedSerial(n.Manager, customer)
		equal(t, "reload", n.Apply(onDemand("*.example.test")), nil)
		equal(t, "until the wildcard is issued", servedSerial(n.Manager, customer), own)
		advance(10 * time.Second)
		equal(t, "afterwards", n.Certificates(customer)[0].Leaf.DNSNames[0], "*.example.test")
		advance(time.Hour)
		equal(t, "orders", len(w.ordersFor(customer)), 1)
	})
}

func TestAskIsPartOfTheDigest(t *testing.T) {
	with := must(newSettings(onDemand(testHost), nil))
	without := must(newSettings(configFor(testHost), nil))
	equal(t, "same digest", with.digest == without.digest, false)
	equal(t, "same method", with.orderMethodHash, without.orderMethodHash)
}
