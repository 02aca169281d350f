package certs

// First orders on demand. customers_test.go has what happens afterwards.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	customer = "www0.example.test"
	askPath  = "/tls-check"
	// hang is a status with which testApplication never responds.
	hang = -1
)

// testApplication approves the names that begin with www, at askPath.
type testApplication struct {
	mu      sync.Mutex
	status  int // if set, the answer to every question
	refusal int // if set, it replaces 404
	left    []string
	targets []string
}

func (a *testApplication) get(ctx context.Context, _, target string) (int, error) {
	u := must(url.Parse(target))
	name := u.Query().Get("domain")
	a.mu.Lock()
	a.targets = append(a.targets, target)
	status, hasLeft := a.status, slices.Contains(a.left, name)
	refusal := cmp.Or(a.refusal, http.StatusNotFound)
	a.mu.Unlock()
	switch {
	case status == hang:
		<-ctx.Done()
		return 0, ctx.Err()
	case status != 0:
		return status, nil
	case u.Path == askPath && strings.HasPrefix(name, "www") && !hasLeft:
		return http.StatusOK, nil
	}
	return refusal, nil
}

func (a *testApplication) refuseWith(status int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refusal = status
}

// set makes the application give one answer to all, or with 0 refuse the customers that have left.
func (a *testApplication) set(status int, left ...string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.status = status
	a.left = left
}

// questions counts the questions about the names with a prefix.
func (a *testApplication) questions(prefix string) (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, target := range a.targets {
		if strings.Contains(target, "domain="+prefix) {
			n++
		}
	}
	return n
}

func (w *testCluster) setNameError(f func(name string) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nameError = f
}

func (w *testCluster) ordersFor(name string) []loggedAttempt {
	return slices.DeleteFunc(w.loggedAttempts(), func(a loggedAttempt) bool { return a.name != name })
}

func onDemand(names ...string) Config {
	cfg := configFor(names...)
	cfg.ACME.Ask = &Ask{Origin: "app", Path: askPath}
	return cfg
}

// startOnDemand returns nodes that have finished starting.
func (w *testCluster) startOnDemand(names string) []*simNode {
	nodes := w.startAll(names, onDemand())
	advance(startupWait + time.Second)
	return nodes
}

// The outcomes of a handshake.
const (
	gotOwn     = "its certificate"
	gotDefault = "the default certificate"
	gotError   = "an error"
)

func clientNetwork(i int) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 0}), 24)
}

// visitFrom does what the server does in a TCP handshake.
func (n *simNode) visitFrom(network netip.Prefix, name string) string {
	pending := false
	if len(n.Certificates(name)) == 0 && n.MayDemand(name) {
		ctx, cancel := context.WithTimeout(context.Background(), 9*time.Second)
		defer cancel()
		pending = n.Demand(ctx, name, network)
	}
	switch {
	case len(n.Certificates(name)) > 0:
		return gotOwn
	case pending:
		return gotError
	}
	return gotDefault
}

func (n *simNode) visit(name string) string { return n.visitFrom(clientNetwork(0), name) }

// visitAll makes ten simultaneous handshakes with each node.
func visitAll(t *testing.T, nodes []*simNode, name, want string) {
	t.Helper()
	var visitors sync.WaitGroup
	for _, n := range slices.Repeat(nodes, 10) {
		visitors.Go(func() { equal(t, "the visitor of node "+n.name+" gets", n.visit(name), want) })
	}
	visitors.Wait()
	advance(time.Second)
}

// wantFault checks the warning of each node, and that no name has a problem or a metric of its own.
func wantFault(t *testing.T, want string, nodes ...*simNode) {
	t.Helper()
	for _, n := range nodes {
		fault := n.DemandFault()
		if (fault == nil) != (want == "") || !strings.Contains(fmt.Sprint(fault), want) {
			t.Fatalf("node %s reports %v, want %q", n.name, fault, want)
		}
		equal(t, "problems and metrics of names", len(n.FailingNames())+len(n.All())+n.MissingCount(), 0)
		equal(t, "ready", n.Ready(), true)
	}
}

func TestFirstVisitorsOnAllNodesCauseOneOrder(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startOnDemand("abc")
		began := time.Now()
		visitAll(t, nodes, customer, gotOwn)
		equal(t, "time, with one second after the order", time.Since(began), 4*time.Second)
		advance(time.Minute)
		w.commonSerial(customer, nodes...)
		equal(t, "orders", len(w.loggedAttempts()), 1)
		equal(t, "questions", w.app.questions(customer), 3)
		equal(t, "nodes in the list", len(nodes[0].List(t.Context()).Certificates[0].Nodes), 3)
		wantFault(t, "", nodes...)
	})
}

func TestOrderingNodeDiesDuringTheFirstOrder(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startOnDemand("abc")
		go nodes[0].visit(customer)
		advance(time.Second)
		go nodes[1].visit(customer)
		advance(time.Second)
		nodes[0].stop()
		advance(time.Minute)
		visitAll(t, nodes[1:], customer, gotOwn)
		equal(t, "orders", len(w.loggedAttempts()), 2)
	})
}

func TestFirstOrdersDuringAPartition(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startOnDemand("abc")
		w.network.Partition(func(from, to string) bool { return (from == "a") != (to == "a") })
		visitAll(t, nodes, customer, gotOwn)
		w.network.Partition(nil)
		advance(2 * syncInterval)
		w.commonSerial(customer, nodes...)
		equal(t, "orders", len(w.loggedAttempts()), 2)
	})
}

func TestOnlyAVisitRepeatsAFailedFirstOrder(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.foreignDNSTarget = "it points to 192.0.2.1"
		nodes := w.startOnDemand("abc")
		visitAll(t, nodes[:2], customer, gotDefault)
		visitAll(t, nodes, customer, gotDefault)
		equal(t, "orders", len(w.loggedAttempts()), 1)
		listed := nodes[2].List(t.Context()).Certificates
		if len(listed) != 1 || len(listed[0].Nodes) != 3 || !strings.Contains(listed[0].LastError, "192.0.2.1") {
			t.Errorf("the list is %v, want the failure on all nodes", listed)
		}
		wantFault(t, "", nodes...)

		advance(backoffMin)
		visitAll(t, nodes, customer, gotDefault)
		equal(t, "orders while DNS is unchanged", len(w.loggedAttempts()), 1)
		w.mu.Lock()
		w.foreignDNSTarget = ""
		w.mu.Unlock()
		advance(10 * time.Minute)
		equal(t, "orders without a visit", len(w.loggedAttempts()), 1)
		// The new node learns of the old failure only during its claim.
		visitAll(t, w.startOnDemand("d"), customer, gotOwn)
		equal(t, "orders", len(w.loggedAttempts()), 2)
	})
}

func TestFailedFirstOrderIsForgotten(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.invalidName = customer
		n := w.start("", onDemand())
		advance(time.Second)
		n.visit(customer)
		advance(failureRetention)
		equal(t, "listed after a day", n.List(t.Context()).Total, 1)
		advance(backoffMin + sweepInterval)
		equal(t, "listed later", n.List(t.Context()).Total, 0)
		equal(t, "orders", len(w.loggedAttempts()), 1)
	})
}

func TestOperatorAsksAndOrdersAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.startOnDemand("ab")[0]
		w.app.set(0, customer)
		_, err := n.Renew(t.Context(), customer, KeepOld)
		equal(t, "error", fmt.Sprint(err), "the name is refused: the application answers 404")
		equal(t, "listed", n.List(t.Context()).Total, 0)

		w.app.set(0)
		equal(t, "while the refusal is remembered", n.visit(customer), gotDefault)
		w.setOrderError(refuseAll)
		_, err = n.Renew(t.Context(), customer, KeepOld)
		equal(t, "the order fails", err != nil, true)
		w.setOrderError(nil)
		_, err = n.Renew(t.Context(), customer, KeepOld)
		equal(t, "error during the backoff", err, nil)
		equal(t, "orders", len(w.loggedAttempts()), 2)
	})
}

func TestNamesThatAreNotAskedAbout(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.setOrderError(refuseAll)
		n := w.start("", onDemand(testHost, "*.wild.test"))
		advance(time.Second)
		for _, name := range []string{
			testHost, "www.wild.test", "file.example.test", "nohost.example.test",
			"*.example.test", "www*.example.test", "www", "", "192.0.2.1", "www.a&b.test",
		} {
			equal(t, name, n.visit(name), gotDefault)
		}
		equal(t, "questions", w.app.questions(""), 0)
	})
}

func TestQueryOfThePathIsKept(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		cfg := onDemand()
		cfg.ACME.Ask.Path += "?key=1"
		n := w.start("", cfg)
		advance(time.Second)
		equal(t, "the visitor gets", n.visit(customer), gotOwn)
		equal(t, "target", w.app.targets[0], "/tls-check?key=1&domain="+customer)
	})
}

func TestFaultyApplicationCausesNoFirstOrder(t *testing.T) {
	for status, want := range map[int]string{
		http.StatusOK:                  "approves every name",
		hang:                           "no response within 10s",
		http.StatusFound:               "it answers 302",
		http.StatusTooManyRequests:     "it answers 429",
		http.StatusInternalServerError: "it answers 500",
	} {
		simulate(t, func(t *testing.T, w *testCluster) {
			n := w.start("", onDemand())
			w.app.set(status)
			advance(time.Second)
			for _, name := range numberedNames(5) {
				equal(t, "a visitor gets a certificate", n.visit(name) == gotOwn, false)
			}
			advance(100 * time.Second)
			wantFault(t, want, n)
			_, err := n.Renew(t.Context(), customer, KeepOld)
			equal(t, "the operator is told", strings.Contains(fmt.Sprint(err), want), true)
			equal(t, "orders", len(w.loggedAttempts()), 0)
			equal(t, "at most one check a minute", w.app.questions("edge-check-") <= 3, true)

			w.app.set(0)
			advance(90 * time.Second)
			wantFault(t, "", n)
			equal(t, "after the fix", n.visit(customer), gotOwn)
		})
	}
}

func TestShortDeploymentIsNoFault(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.start("", onDemand())
		w.app.set(http.StatusBadGateway)
		for i, name := range numberedNames(180) {
			advance(time.Second)
			if i == 50 {
				w.app.set(0)
			}
			n.visit("x" + name)
			wantFault(t, "", n)
		}
	})
}

func TestInventedNamesDelayNoRenewal(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.start("", onDemand())
		advance(time.Second)
		n.visit(customer)
		due := n.store.get(key{testCAID, customer}).renewAt()
		advance(time.Until(due) - 25*time.Second)

		// Each half takes 25 s: first from one network, and then from all.
		var newCustomer sync.WaitGroup
		for i := range 5000 {
			n.visit(fmt.Sprintf("one%d.example.test", i))
			if i == 2500 {
				newCustomer.Go(func() { equal(t, "a new name", n.visitFrom(clientNetwork(1), "www1.example.test"), gotOwn) })
			}
			advance(5 * time.Millisecond)
		}
		newCustomer.Wait()
		for i := range 5000 {
			n.visitFrom(clientNetwork(i), fmt.Sprintf("all%d.example.test", i))
			equal(t, "a known name", n.visit(customer), gotOwn)
			advance(5 * time.Millisecond)
		}
		equal(t, "questions for one network", w.app.questions("one"), 10+24)
		equal(t, "questions for all networks", w.app.questions("all"), 20+499)
		equal(t, "counted", int(n.stats.QuestionsRefused.Load()), 10_000-w.app.questions("one")-w.app.questions("all"))
		equal(t, "orders", len(w.loggedAttempts()), 3)
		equal(t, "the renewal is on time", w.ordersFor(customer)[1].at.Sub(due) < time.Second, true)
		wantFault(t, "", n)

		advance(answerTTL + demandSweepInterval)
		n.stop()
		equal(t, "entries left", len(n.demands.byName)+len(n.demands.networks)+len(n.settings.Load().application.answers), 0)
	})
}

func TestFirstOrdersDelayNoRenewal(t *testing.T) {
	for _, refusal := range []error{nil, unavailableError{error: errors.New("429")}} {
		simulate(t, func(t *testing.T, w *testCluster) {
			w.paced = true
			n := w.start("", onDemand())
			advance(time.Second)
			n.visit(customer)
			w.setNameError(func(name string) error {
				if name == customer {
					return nil
				}
				return refusal
			})
			due := n.store.get(key{testCAID, customer}).renewAt()
			advance(time.Until(due) - time.Minute)
			for i, name := range numberedNames(100)[1:] {
				go n.visitFrom(clientNetwork(i), name)
				advance(askInterval)
			}
			equal(t, "handshakes that could not wait", n.stats.WaitersRefused.Load() > 0, true)
			advance(time.Until(due) + time.Second)
			equal(t, "orders for the renewed name", len(w.ordersFor(customer)), 2)

			first := slices.DeleteFunc(w.loggedAttempts(), func(a loggedAttempt) bool { return a.name == customer })
			for i := range first[5:] {
				equal(t, "at most 2 at once", first[i+2].at.Sub(first[i].at) >= 3*time.Second, true)
				equal(t, "at most 5 in 10 s", first[i+5].at.Sub(first[i].at) >= orderWindow, true)
			}
			equal(t, "first orders pause", len(first) < 15, refusal != nil)
			advance(firstOrderWaitMax)
			equal(t, "the last order continued without its client", len(w.ordersFor("www99.example.test")) == 1, refusal == nil)
		})
	}
}

func TestLimitOfNames(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.start("", onDemand())
		advance(time.Second)
		n.mu.Lock()
		n.customers.count = namesMax - 1
		n.mu.Unlock()
		equal(t, "the last name", n.visit(customer), gotOwn)
		equal(t, "one more", n.visit("www1.example.test"), gotDefault)
		_, err := n.Renew(t.Context(), "www1.example.test", KeepOld)
		equal(t, "error for the operator", err, errTooManyNames)
		equal(t, "questions", w.app.questions("www1"), 0)
		equal(t, "counted", n.stats.NamesRefused.Load(), 2)
	})
}

func TestWithoutAskNothingIsOnDemand(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.start("", configFor(testHost, customer))
		advance(10 * time.Second)
		equal(t, "a configured name", n.visit(customer), gotOwn)
		equal(t, "reload", n.Apply(configFor(testHost)), nil)
		equal(t, "a removed name", n.visit(customer), gotDefault)
		equal(t, "an unknown name", n.visit("www1.example.test"), gotDefault)
		_, err := n.Renew(t.Context(), customer, KeepOld)
		equal(t, "error", err, ErrUnknownName)

		equal(t, "reload", n.Apply(onDemand(testHost)), nil)
		equal(t, "a removed name with ask", n.visit(customer), gotOwn)
		equal(t, "reload", n.Apply(configFor(testHost)), nil)
		advance(time.Hour)
		equal(t, "questions", w.app.questions(""), 0)
		equal(t, "orders", len(w.ordersFor(customer)), 1)
	})
}
