package origin

import (
	"net/http"
	"testing"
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
