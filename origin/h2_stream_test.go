package origin

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

// A 304 may have the Content-Length of the page (RFC 9110 8.6).
func TestHTTP2StatusWithoutABodyMayHaveALength(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:])
		w.Header().Set("Content-Length", "100")
		w.WriteHeader(status)
		if r.URL.RawQuery == "flush" { // the stream ends in a frame of its own
			w.(http.Flusher).Flush()
		}
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	f := newFixture(t, Config{URL: server.URL, CA: writeCAFile(t, server), Protocol: protocolH2})
	for target, complete := range map[string]bool{"/304": true, "/304?flush": true, "/204": true, "/200": false} {
		resp, err := f.do("GET", target, nil)
		if err == nil {
			_, err = io.ReadAll(resp.Body)
			resp.Body.Close()
		}
		want(t, target+" is complete", err == nil, complete)
	}
}

// The timer is first set for the dial. Each deadline must hold exactly, whether it is earlier or later than that.
func TestHTTP2DeadlinesShareOneTimer(t *testing.T) {
	const s = time.Second
	type step struct{ limit, wait time.Duration } // the limit of a read, or 0 between reads
	for name, test := range map[string]struct {
		steps []step
		want  time.Duration // the time of the timeout
	}{
		"earlier":                  {[]step{{2 * s, 0}}, 2 * s},
		"later":                    {[]step{{30 * s, 0}}, 30 * s},
		"extended":                 {[]step{{4 * s, 3 * s}, {4 * s, 3 * s}, {4 * s, 0}}, 10 * s},
		"shortened after expiring": {[]step{{30 * s, 6 * s}, {s, 0}}, 7 * s},
		"after a short pause":      {[]step{{2 * s, s}, {0, s / 2}, {2 * s, 0}}, 3*s + s/2},
		"after a long pause":       {[]step{{2 * s, s}, {0, 60 * s}, {2 * s, 0}}, 63 * s},
	} {
		synctest.Test(t, func(t *testing.T) {
			up := &upstream{cfg: Config{DialTimeout: 5 * s}, stats: new(Stats), grants: &new(Transport).grants}
			m := new(message)
			m.Request = httptest.NewRequest("GET", "/", nil)
			x := newH2Stream(&h2Client{upstream: up, dialer: new(dialer)}, m)
			defer x.end()
			x.enterPhase(phaseBody, 0)
			for _, step := range test.steps {
				x.armDownloadTimer(step.limit)
				sleep(step.wait)
			}
			<-x.ctx.Done()
			want(t, name, time.Since(x.start), test.want)
			wantKind(t, name, context.Cause(x.ctx), KindReadTimeout)
		})
	}
}
