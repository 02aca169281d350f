package origin

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// postTogether sends eight POSTs at once, and checks their responses.
func (f *fixture) postTogether(wanted string) {
	var clients sync.WaitGroup
	for range 8 {
		clients.Go(func() { want(f.t, "response", f.postTo("a.example.com", 1), wanted) })
	}
	clients.Wait()
}

func TestOnlyAnEndpointThatSelectsJustHTTP2IsProbed(t *testing.T) {
	for name, tt := range map[string]struct {
		protocols []string
		want      string
	}{
		"no ALPN":       {nil, "[]"},
		"both versions": {[]string{protocolH2, protocolH1}, "[]"},
		"like Tomcat":   {[]string{protocolH2}, "[a.example.com /base/]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newWorkerServer(t, 1, tt.protocols...) // one worker, so no step may keep a connection
			f := newFixture(t, s.config())
			f.postTogether("200 HTTP/1.1")
			f.postTogether("200 HTTP/1.1")
			want(t, name, s.seenProbes(), tt.want)
		})
	}
}

func TestPauseDoesNotPutAnEndpointOnHTTP2(t *testing.T) {
	for _, tt := range []struct {
		pause   time.Duration
		answers bool // otherwise it closes the connection as idle
	}{{2 * time.Second, true}, {9 * time.Second, true}, {2 * time.Second, false}} {
		synctest.Test(t, func(t *testing.T) {
			s := newWorkerServer(t, 100, protocolH2)
			s.onProbe = func(n int) bool {
				if n == 1 {
					s.work(tt.pause)
				}
				return n > 1 || tt.answers
			}
			newFixture(t, s.config()).postTogether("200 HTTP/1.1")
		})
	}
}

func TestProbeThatTimesOutIsNotRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newWorkerServer(t, 100, protocolH2)
		s.onProbe = func(n int) bool {
			if n == 1 {
				s.work(time.Hour)
			}
			return true
		}
		f := newFixture(t, s.config())
		began := time.Now()
		f.postTogether("200 HTTP/2.0")
		want(t, "wait of all", time.Since(began).Round(time.Second), answerWaitMax)
		f.postTogether("200 HTTP/1.1")
	})
}

func TestVisitorWhoLeavesDuringTheProbeDecidesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newWorkerServer(t, 100, protocolH2)
		s.onProbe = func(int) bool {
			s.work(time.Second)
			return true
		}
		f := newFixture(t, s.config())
		ctx, stop := context.WithTimeout(t.Context(), time.Second/2)
		defer stop()
		go f.RoundTrip(f.request(ctx, "GET", "/", nil))
		sleep(time.Second / 4)
		f.postTogether("200 HTTP/1.1")
	})
}
