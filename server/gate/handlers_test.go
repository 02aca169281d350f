package gate

import (
	"net/http"
	"slices"
	"testing"

	"edgecdn/request/message"
)

func TestSpareHandlers(t *testing.T) {
	d := testListener(t, func(w http.ResponseWriter, r *http.Request) {
		req := message.FromContext(r.Context())
		req.Declined = req.StoreOnly && req.Target == "/miss"
	})
	d.SetLimits(Limits{Handlers: 2 * handlersPerSpare})
	get := func(target string) *Exchange {
		return serveRequest(t, d, new(fakeStream), message.HTTP1, http.MethodGet, func(x *Exchange) { x.Request.Target = target })
	}
	wantRefusal := func(what string, x *Exchange) {
		t.Helper()
		defer x.End()
		if x.Status != http.StatusServiceUnavailable || x.RefusalReason != "too many concurrent requests" ||
			!slices.Contains(x.Reply.Fields, message.Field{Name: "retry-after", Value: "1"}) {
			t.Errorf("%s: got %d, %q, %v; want 503 with Retry-After", what, x.Status, x.RefusalReason, x.Reply.Fields)
		}
	}
	decide := func(method string) *Exchange {
		x := d.Begin(message.HTTP1)
		x.Request.Method, x.Request.Authority, x.Request.Target = method, "a.test", "/stored"
		x.Decide()
		return x
	}

	var open []*Exchange
	for range 2 * handlersPerSpare {
		open = append(open, get("/miss"))
	}
	wantRefusal("a POST", decide(http.MethodPost))
	wantRefusal("a miss", get("/miss"))
	open = append(open, get("/stored"), get("/stored"))
	wantRefusal("beyond the spare handlers", decide(http.MethodGet))

	for i, x := range open {
		if x.Status != http.StatusOK {
			t.Errorf("request %d got %d, want 200", i, x.Status)
		}
		x.End()
	}
	s := d.Stats()
	if s.HandlersBusy.Load() != 0 || s.SparesBusy.Load() != 0 || s.HandlersRefused.Load() != 3 {
		t.Errorf("%d handlers and %d spares are busy after %d refusals, want 0, 0 and 3",
			s.HandlersBusy.Load(), s.SparesBusy.Load(), s.HandlersRefused.Load())
	}
}
