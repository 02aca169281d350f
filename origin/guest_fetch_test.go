package origin

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	client "edgecdn/request/message"
)

func TestFailedGuestFetchIsNeitherRetriedNorCounted(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"503":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"reset": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			primary, standby := newBackend(t), newBackend(t)
			primary.setHandler(fail)
			f := newPoolFixture(t, nil, primary.address, standby.address)
			fetch := func(followsSuccess bool) {
				q := originRequest(f.request(t.Context(), "GET", "/", nil), "/", nil)
				q.From.FollowsSuccess = followsSuccess
				if resp, _, err := f.Forward(q); err == nil {
					resp.Body.Close()
				}
				f.waitIdle()
			}
			fetch(true)
			want(t, "the guest's requests at the primary", primary.hits.Load(), 1)
			want(t, "the guest's requests at the standby", standby.hits.Load(), 0)
			want(t, "failures after the guest", f.state().Endpoints[0].Failures, 0)
			fetch(false)
			want(t, "a visitor's requests at the standby", standby.hits.Load(), 1)
			want(t, "failures after a visitor", f.state().Endpoints[0].Failures, 1)
		})
	}
}

func TestGuestFetchBeforeAVisitorCountsOnlyIfNoRequestFollows(t *testing.T) {
	for name, c := range map[string]struct {
		fail     http.HandlerFunc
		isBroken bool
		failures uint64 // and retries, because a successful retry would hide a failure that is not counted
	}{
		"503":   {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }, false, 0},
		"reset": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, true, 0},
		"invalid": {func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := http.NewResponseController(w).Hijack()
			io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n")
			conn.Close()
		}, true, 0},
		"silent": {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			backend, standby := newBackend(t), newBackend(t)
			backend.setHandler(c.fail)
			standby.setHandler(c.fail)
			f := newPoolFixture(t, func(cfg *Config) {
				if name == "silent" {
					cfg.HeaderTimeout = 20 * time.Millisecond
				}
			}, backend.address, standby.address)
			q := originRequest(f.request(t.Context(), "GET", "/", nil), "/", nil)
			q.From.PrecedesVisitor = true
			resp, _, err := f.Forward(q)
			if err == nil {
				resp.Body.Close()
			}
			f.waitIdle()
			want(t, "the response is broken", errors.Is(err, client.ErrBrokenResponse), c.isBroken)
			want(t, "failures", f.state().Endpoints[0].Failures, c.failures)
			want(t, "attempts at the standby", f.state().Endpoints[1].Requests, c.failures)
		})
	}
}
