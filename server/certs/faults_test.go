package certs

// What DemandFault reports on a platform with few customers, and when first orders pause.

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	errCADown      = unavailableError{error: errors.New("the CA is down")}
	errRateLimited = unavailableError{error: errors.New("too many certificates"), isRateLimit: true}
)

// addDueCustomers gives the nodes a certificate for each name, due in a minute and overdue in eleven.
// They also get one that is not due for 40 minutes.
func addDueCustomers(nodes []*simNode, names ...string) {
	records := []*record{testRecord(testCAID, "www-young.example.test", 0)}
	for _, name := range names {
		records = append(records, testRecord(testCAID, name, -39*time.Minute))
	}
	for _, n := range nodes {
		for _, r := range records {
			must(n.putRecord(r))
		}
		n.wake()
	}
}

func failWith(err error) func(string) error { return func(string) error { return err } }

func TestFewCustomersGetAWarningBeforeAnExpiry(t *testing.T) {
	for _, cause := range []error{errCADown, errors.New("the validation timed out")} {
		simulate(t, func(t *testing.T, w *testCluster) {
			nodes := w.startOnDemand("ab")
			addDueCustomers(nodes, customer)
			w.setNameError(failWith(cause))
			advance(10 * time.Minute)
			wantFault(t, "", nodes...)
			advance(2 * time.Minute)
			wantFault(t, "since that of "+customer+" failed: "+cause.Error(), nodes...)
			w.setNameError(nil)
			advance(4 * time.Minute)
			wantFault(t, "", nodes...)
		})
	}
}

func TestOverdueWarningEndsWhenTheLastCustomerLeaves(t *testing.T) {
	const other = "www1.example.test"
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startOnDemand("ab")
		addDueCustomers(nodes, customer, other)
		w.setNameError(failWith(errors.New("the validation timed out")))
		advance(11*time.Minute + time.Second)
		wantFault(t, "since that of "+customer, nodes...)
		w.app.set(0, customer)
		advance(4 * time.Minute)
		wantFault(t, "since that of "+other, nodes...)
		w.pointDNSAt("it points elsewhere")
		advance(4 * time.Minute)
		wantFault(t, "", nodes...)
	})
}

func TestDeployDuringTheFirstAttemptHidesNoOverdueRenewal(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startOnDemand("a")
		addDueCustomers(nodes, customer)
		w.setNameError(failWith(errCADown))
		w.app.set(http.StatusBadGateway)
		advance(90 * time.Second)
		equal(t, "questions during the deploy", w.app.questions(customer), 1)
		w.app.set(0)
		advance(11 * time.Minute)
		wantFault(t, "since that of "+customer, nodes...)
	})
}

func TestOneFailingCustomerIsNoFaultAfterAnotherRenewal(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.invalidName = customer
		nodes := w.startOnDemand("ab")
		addCustomers(numberedNames(2), nodes...)
		for range 20 {
			advance(time.Minute)
			wantFault(t, "", nodes...)
		}
	})
}

// visitEach makes a first visit to each name, one after the other.
func (n *simNode) visitEach(pattern string, count int) {
	for i := range count {
		n.visitFrom(clientNetwork(i), fmt.Sprintf(pattern, i))
	}
}

func TestCustomersRateLimitsPauseNobody(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.startOnDemand("a")[0]
		w.setNameError(func(name string) error {
			if strings.HasSuffix(name, ".example.test") {
				return nil
			}
			return errRateLimited
		})
		for i := range 2 * throttleThreshold {
			n.visit(fmt.Sprintf("www%d.big.test", i))
			n.visit(fmt.Sprintf("www%d.large.test", i))
		}
		wantFault(t, "", n)
		equal(t, "another customer's first visit", n.visit(customer), gotOwn)
	})
}

func TestFailingFirstOrdersPauseAndAreReported(t *testing.T) {
	for _, c := range []struct {
		names string
		cause error
	}{
		{"www.customer%d.test", errRateLimited},
		{"www%d.example.test", unavailableError{error: errors.New("maintenance"), retryAt: time.Unix(1, 0)}},
		{"www%d.example.test", errCADown},
	} {
		simulate(t, func(t *testing.T, w *testCluster) {
			n := w.startOnDemand("a")[0]
			w.setNameError(failWith(c.cause))
			n.visitEach(c.names, throttleThreshold-1)
			wantFault(t, "", n)
			n.visitEach(c.names, throttleThreshold+1)
			equal(t, "orders", len(w.loggedAttempts()), throttleThreshold)
			wantFault(t, "first orders are failing, such as "+fmt.Sprintf(c.names, 7)+": "+c.cause.Error(), n)
			w.setNameError(nil)
			advance(throttlePause)
			wantFault(t, "", n)
		})
	}
}

func TestReportOfAPauseEndsWithoutVisitors(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.startOnDemand("a")[0]
		w.setNameError(failWith(errCADown))
		n.visitEach("www%d.example.test", throttleThreshold)
		advance(pauseReportedFor)
		wantFault(t, "first orders are failing", n)
		advance(time.Minute)
		wantFault(t, "", n)
	})
}

func TestSingleNodeKnowsItsPublicAddress(t *testing.T) {
	public := netip.MustParseAddr("203.0.113.7")
	node := Node{Public: func() []netip.Addr { return []netip.Addr{public} }}
	equal(t, "it is among the node's addresses", slices.Contains(node.addresses(), public), true)
}

func TestErrorOfTheCheckNamesTheInventedName(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.startOnDemand("a")[0]
		w.app.refuseWith(http.StatusInternalServerError)
		_, err := n.Renew(t.Context(), customer, KeepOld)
		if !strings.Contains(fmt.Sprint(err), "it answers 500 (for the invented name edge-check-") {
			t.Errorf("got %v, want an error that names the invented name", err)
		}
		w.app.refuseWith(http.StatusNotFound)
		_, err = n.Renew(t.Context(), customer, KeepOld)
		equal(t, "error right after the fix", err, nil)
	})
}

func TestRenewAsksForTheASCIIFormOfAName(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		_, err := w.startOnDemand("a")[0].Renew(t.Context(), "Bücher.example", KeepOld)
		if !errors.Is(err, ErrUnknownName) || !strings.Contains(err.Error(), "xn--bcher-kva.example") {
			t.Errorf("got %v, want an unknown name with its xn-- form", err)
		}
	})
}
