package certs

// While orders fail, clients must still get a valid certificate and the CA must not be overloaded.

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

const wildcard = "*.example.test"

func configForHosts(hosts ...string) Config {
	return Config{Share: true, ACME: ACME{CA: testCA, Hosts: true}, HostNames: hosts}
}

func TestRemovedWildcardServesAHostUntilItHasItsOwn(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		n := w.start("", configForHosts(testHost, wildcard))
		advance(time.Minute)
		old := w.commonSerial(testHost, n)
		n.Apply(configForHosts(testHost))
		equal(t, "certificate after the reload", w.commonSerial(testHost, n), old)
		equal(t, "certificate of another name", servedSerial(n.Manager, "other.example.test"), "")
		advance(time.Minute)
		equal(t, "replaced", w.commonSerial(testHost, n) != old, true)
	})
}

func TestNameUnderAValidWildcardIsNotMissing(t *testing.T) {
	m := open(testNode("", t.TempDir()), configFor(testHost, wildcard))
	receiveRecord(m, testRecord(testCAID, wildcard, 0))
	equal(t, "missing", m.MissingCount(), 0)
}

func TestTrustDecidesBetweenExactNameAndWildcard(t *testing.T) {
	for _, cfg := range []Config{configFor(testHost, wildcard), configForHosts(testHost, wildcard)} {
		for public, staging := range map[string]string{testHost: wildcard, wildcard: testHost} {
			m := open(testNode("", t.TempDir()), cfg)
			trusted := testRecord("public", public, 0)
			m.store.roots.AddCert(trusted.certificate.Leaf)
			receiveRecord(m, trusted)
			receiveRecord(m, testRecord(testCAID, staging, 0))
			equal(t, "with a trusted "+public, servedSerial(m, testHost), serial(trusted.certificate.Leaf))
		}
	}
}

func TestHostIsRenewedWhileItsWildcardFails(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.invalidName = wildcard
		n := w.start("", configForHosts(testHost))
		advance(time.Minute)
		n.Apply(configForHosts(testHost, "new.example.test", wildcard))
		advance(3 * time.Hour)
		equal(t, "valid", n.recordToServe(n.settings.Load(), testHost).valid(time.Now()), true)
		equal(t, "certificates in the metrics", len(n.All()), 1)
		equal(t, "listed names", n.List(t.Context()).Total, 2)
		equal(t, "failing names", len(n.FailingNames()), 1)
		equal(t, "the error explains the other host", strings.Contains(n.FailingNames()[0].LastError, "acme.names"), true)
	})
}

func TestBackoffEndsBeforeTheCertificateExpires(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		names := numberedNames(20)
		n := w.start("", configFor(names...))
		advance(time.Minute)
		w.setOrderError(refuseAll)
		advance(56 * time.Minute)
		w.setOrderError(nil)
		advance(3 * time.Minute)
		equal(t, "expired", n.MissingCount(), 0)
	})
}

func TestWrongClockOfAPeerDoesNotExtendTheBackoff(t *testing.T) {
	m := open(testNode("", t.TempDir()), configFor(testHost))
	s := m.settings.Load()
	m.recordFailure(&failure{key: s.recordKey(testHost), Method: s.orderMethodHash, Next: time.Now().AddDate(1, 0, 0)})
	equal(t, "within the longest backoff", time.Until(m.FailingNames()[0].NextAttempt) <= backoffMax, true)
}

func TestInterruptedRevocationIsFinished(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		nodes := w.startAll("ab", configFor(testHost))
		advance(30 * time.Second)
		stolen := w.commonSerial(testHost, nodes...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		nodes[0].Renew(ctx, testHost, RevokeReplaced)
		advance(3 * time.Minute)
		equal(t, "replaced", w.commonSerial(testHost, nodes...) != stolen, true)
		equal(t, "pending", nodes[0].PendingRevocations(), 0)
		equal(t, "revoked", strings.Join(w.revoked, " "), stolen)
		equal(t, "attempts", len(w.loggedAttempts()), 3)
	})
}

func TestOrdersAreThrottled(t *testing.T) {
	for name, c := range map[string]struct {
		node string
		err  error
		slow bool
	}{
		"the CA is unavailable":      {"", unavailableError{error: errors.New("503")}, true},
		"an empty node has no peers": {"a", errors.New("validation failed"), true},
		"not for wrong CNAMEs":       {"", errors.New("validation failed"), false},
	} {
		simulate(t, func(t *testing.T, w *testCluster) {
			w.searchingForPeers = true
			w.setOrderError(func(string) error { return c.err })
			n := w.start(c.node, configFor(numberedNames(60)...))
			advance(time.Minute)
			equal(t, fmt.Sprint(name, ": ", len(w.loggedAttempts()), " attempts are few"), len(w.loggedAttempts()) <= 16, c.slow)
			equal(t, name+": ready", n.Ready(), true)
			w.setOrderError(nil)
			advance(3 * time.Minute)
			equal(t, name+": missing afterwards", n.MissingCount(), 0)
		})
	}
}

func TestErrorsOfTheCA(t *testing.T) {
	for _, c := range []struct {
		path, problem, retryAfter string
		status                    int
	}{
		{"/order", "rateLimited", "3600", 429},
		{"/account", "rateLimited", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat), 429},
		{"/order", "rateLimited", "", 429},
		{"/order", "serverInternal", "3600", 503},
		{"/order", "rejectedIdentifier", "", 400},
	} {
		ca := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Replay-Nonce", "nonce")
			if r.URL.Path == c.path {
				w.Header().Set("Content-Type", "application/problem+json")
				w.Header().Set("Retry-After", c.retryAfter)
				w.WriteHeader(c.status)
				fmt.Fprintf(w, `{"type": "urn:ietf:params:acme:error:%s"}`, c.problem)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Location", "https://"+r.Host+"/account/1")
			fmt.Fprintf(w, `{"status": "valid", "newNonce": "%s/nonce", "newAccount": "%[1]s/account", "newOrder": "%[1]s/order"}`, "https://"+r.Host)
		}))
		node := testNode("", t.TempDir())
		node.Listeners = func() (_, _ []string) { return nil, nil }
		m := open(node, Config{ACME: ACME{CA: ca.URL + "/dir", Names: []string{testHost}}})
		s := m.settings.Load()
		s.roots = x509.NewCertPool()
		s.roots.AddCert(ca.Certificate())
		issue := func() (unavailableError, bool) {
			_, err := newACMEClient(node, slog.New(slog.DiscardHandler)).issue(t.Context(), &order{settings: s, name: testHost, account: must(m.getOrCreateAccount(s))})
			t.Log(err)
			return errors.AsType[unavailableError](err)
		}
		err, unavailable := issue()
		equal(t, fmt.Sprint(c, " unavailable"), unavailable, c.status != 400)
		equal(t, fmt.Sprint(c, " Retry-After"), time.Until(err.retryAt).Round(10*time.Minute) == time.Hour, c.retryAfter != "")
		ca.Close()
		if !unavailable {
			_, unavailable = issue()
			equal(t, "a CA that is down is unavailable", unavailable, true)
		}
	}
}
