package certs

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// A peer that has not reloaded yet may report a failure of the previous settings.
func TestOutdatedFailureDoesNotReplaceTheBackoff(t *testing.T) {
	m := open(testNode("", t.TempDir()), configFor(testHost))
	s, next := m.settings.Load(), time.Now().Add(time.Hour)
	m.recordFailure(&failure{key: s.recordKey(testHost), Method: s.orderMethodHash, Next: next})
	m.recordFailure(&failure{key: s.recordKey(testHost), Method: "previous", Next: next.Add(time.Hour)})
	if got := m.FailingNames(); len(got) != 1 || got[0].NextAttempt.Sub(next).Abs() > time.Minute {
		t.Errorf("failing names: %+v, want one with its next attempt at %v", got, next)
	}
}

func TestBackoffFollowsTheServedCertificate(t *testing.T) {
	for _, ca := range []string{testCAID, "previous-ca"} {
		simulate(t, func(t *testing.T, w *testCluster) {
			w.setOrderError(refuseAll)
			n, expiry := w.start("", configFor(testHost)), time.Now().Add(24*time.Hour)
			receiveRecord(n.Manager, must(newRecord(header{key: key{ca, testHost}}, joinLines(selfSigned(testHost, time.Now(), 24*time.Hour)))))
			advance(60 * time.Hour)
			attempts := w.loggedAttempts()
			for i, next := range attempts[1:] {
				failed := attempts[i].at.Add(3 * time.Second)
				wait, distance := next.at.Sub(failed), failed.Sub(expiry)
				least, most := time.Minute, max(-distance/4, 2*time.Minute)
				if distance >= 0 {
					least, most = 5*time.Minute, min(max(distance/4, 10*time.Minute), 6*time.Hour)
				}
				if wait < least || wait > most+time.Second {
					t.Errorf("certificate of %s, %v after its expiry: waited %v, want %v to %v", ca, distance, wait, least, most)
				}
			}
			equal(t, "the wait has grown again", attempts[len(attempts)-1].at.Sub(attempts[len(attempts)-2].at) >= 3*time.Hour, true)
		})
	}
}

func TestRevocationIsNoticedWhileOneNodeCannotReachTheCA(t *testing.T) {
	for _, cutOff := range []string{"a", "b", "c"} {
		simulate(t, func(t *testing.T, w *testCluster) {
			nodes := w.startAll("abc", configFor(testHost))
			advance(time.Minute)
			old := w.commonSerial(testHost, nodes...)
			w.mu.Lock()
			w.mustReplace = old
			w.mu.Unlock()
			w.setOrderError(func(node string) error {
				if node == cutOff {
					return errors.New("no route to the CA")
				}
				return nil
			})
			advance(15 * time.Minute)
			equal(t, "replaced without node "+cutOff, w.commonSerial(testHost, nodes...) != old, true)
			for _, n := range nodes {
				polls := peersAheadOf(n.name, []string{"a", "b", "c"}, testHost) < ariPollers
				equal(t, "node "+n.name+" counts failures", n.stats.RenewalInfoFailures.Load() > 0, polls && n.name == cutOff)
			}
		})
	}
}

type fixedResponse http.Response

func (r *fixedResponse) RoundTrip(*http.Request) (*http.Response, error) {
	return (*http.Response)(r), nil
}

func TestRetryAfterOfAPollIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			method     string
			status     int
			sent, want string
			blocked    time.Duration
		}{
			{"POST", 200, "86400", "30", 0}, {"POST", 200, "Sun, 02 Jan 2000 00:00:00 GMT", "30", 0},
			{"POST", 200, "3", "3", 0}, {"POST", 200, "", "", 0}, {"GET", 200, "21600", "21600", 0},
			{"POST", 429, "3600", "3600", time.Hour}, {"POST", 503, "3600", "3600", time.Hour},
		} {
			ca := &caSession{transport: &fixedResponse{StatusCode: c.status, Header: http.Header{"Retry-After": {c.sent}}}}
			resp := must(ca.RoundTrip(&http.Request{Method: c.method}))
			equal(t, fmt.Sprint(c, ": Retry-After"), resp.Header.Get("Retry-After"), c.want)
			equal(t, fmt.Sprint(c, ": orders are blocked for"), max(time.Until(ca.retryAfter), 0), c.blocked)
		}
	})
}
