package access

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/access/signedurl"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

var bob = map[string]string{"bob": "$apr1$Ml9UQAla$L9VAsv5VdUVdClcybolb21"}

const bobsPassword, otherPassword = "Basic Ym9iOm90aGVy", "Basic Ym9iOm5v"

func guarded(t *testing.T, p route.Policy) *route.Route {
	t.Helper()
	p.Origin = "o"
	table, err := route.NewTable([]route.Host{{Names: []string{"a.test"}, Policy: p}})
	if err != nil {
		t.Fatal(err)
	}
	rt, err := table.Match("a.test", "/")
	if err != nil {
		t.Fatal(err)
	}
	return rt
}

// The cases run in order: a password is hashed once, and then remembered.
func TestOnlyVerifiedPasswordsAreRemoved(t *testing.T) {
	a, open := New(), guarded(t, route.Policy{})
	withUsers := route.Policy{Access: route.Access{Users: bob}, Purge: new(true)}
	closed := guarded(t, withUsers)
	realms := []route.Realm{{Prefix: "/staff/", Passwords: guarded(t, withUsers).Credentials.Passwords}}
	type result struct {
		status          int
		hashed, removed bool
	}
	for i, c := range []struct {
		rt                            *route.Route
		method, target, authorization string
		want                          result
	}{
		{closed, "GET", "/", "Bearer a", result{status: 401}},
		{closed, "PURGE", "/", "Bearer a", result{}},
		{closed, "GET", "/", otherPassword, result{status: 401, hashed: true}},
		{closed, "GET", "/", bobsPassword, result{hashed: true, removed: true}},
		{closed, "GET", "/", bobsPassword, result{removed: true}},
		{closed, "GET", "/", bobsPassword + "!", result{status: 401}},
		{closed, "GET", "/", "Basic " + strings.Repeat("Ojo6", 128), result{status: 401, hashed: true}},
		{open, "GET", "/", bobsPassword, result{}},
		{open, "GET", "/staff/a", otherPassword, result{hashed: true}},
		{open, "GET", "/staff/a", otherPassword, result{}},
		{open, "GET", "/staff/a", bobsPassword, result{hashed: true, removed: true}},
		{open, "GET", "/", bobsPassword, result{removed: true}},
	} {
		r := &message.Request{Route: c.rt, Method: c.method, Target: c.target, Fields: []message.Field{{"authorization", c.authorization}}}
		v := a.CheckCredentials(r, new(signedurl.Token), realms)
		hashed := v.Action == NeedsHandler
		if hashed {
			v = a.Authorize(t.Context(), nil, r, realms, nil)
		}
		if got := (result{v.Status, hashed, len(r.Fields) == 0}); got != c.want || (v.Action == Allow) != (c.want.status == 0) {
			t.Errorf("case %d: got %+v with action %d, want %+v", i, got, v.Action, c.want)
		}
	}
	for rt, want := range map[*route.Route]int{closed: 0, open: 1} {
		r := &message.Request{Route: rt, Fields: []message.Field{{"authorization", otherPassword}}}
		if AssumeAuthorized(r); len(r.Fields) != want {
			t.Errorf("an explained request keeps %d headers, want %d", len(r.Fields), want)
		}
	}
}

func TestSignatureDoesNotReplaceThePassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := guarded(t, route.Policy{Access: route.Access{Users: bob, Signed: &route.Signed{Secrets: []string{"k"}}}})
		sign := func(d time.Duration) string {
			link, err := rt.Credentials.Signature.Sign(signedurl.Request{Host: "a.test", Target: "/a"}, time.Now().Add(d))
			if err != nil {
				t.Fatal(err)
			}
			return link
		}
		for link, want := range map[string]int{"/a": 403, sign(-time.Second): 410, sign(time.Second): 401} {
			r := &message.Request{Route: rt, Method: "GET", Host: "a.test", Target: link}
			if v := New().CheckCredentials(r, new(signedurl.Token), nil); v.Action != Deny || v.Status != want {
				t.Errorf("%s: got %+v, want %d", link, v, want)
			}
		}
	})
}

func TestIdentityComesOnlyFromTheLoginService(t *testing.T) {
	rt := guarded(t, route.Policy{
		Access: route.Access{Ask: &route.Ask{Origin: "login", Path: "/check", Copy: []string{"X-User", "X-Plan"}}},
		Cache:  route.Cache{Key: route.Key{Headers: []string{"X-Plan"}}},
	})
	for _, c := range []struct {
		target   string
		identity []message.Field
		action   Action
		bypass   bool
	}{
		{"/a", nil, Responded, false},
		{"/b/../a", nil, Deny, false},
		{"/a", []message.Field{{"x-plan", "p"}}, Allow, false},
		{"/a", []message.Field{{"x-user", "u"}, {"x-plan", "p"}}, Allow, true},
	} {
		send := func(_ context.Context, _ http.ResponseWriter, _ *message.Request, _ string, edit func([]message.Field) []message.Field) ([]message.Field, bool) {
			sent := fmt.Sprint(edit([]message.Field{{"cookie", "a=b"}, {"if-none-match", "client"}, {"content-type", "client"}, {"x_original_uri", "client"}}))
			if strings.Contains(sent, "client") || !strings.Contains(sent, "a=b") || !strings.Contains(sent, "https://a.test/a") {
				t.Errorf("the service receives %s, want the cookie and the URL without the client's other headers", sent)
			}
			return append([]message.Field{{"x-other", "o"}}, c.identity...), c.identity != nil
		}
		a, r := New(), &message.Request{Route: rt, Method: "GET", Scheme: "https", Host: "a.test", Target: c.target}
		r.Fields = []message.Field{{"x-user", "forged"}, {"x-user", "again"}, {"x_user", "alias"}, {"x-plan", "forged"}}
		DropIdentityHeaders(r)
		if len(r.Fields) > 0 {
			t.Errorf("rules see %q, want no forged header", r.Fields)
		}
		if v := a.CheckCredentials(r, new(signedurl.Token), nil); v.Action != NeedsHandler {
			t.Fatalf("got %+v, want NeedsHandler", v)
		}
		if v := a.Authorize(t.Context(), nil, r, nil, send); v.Action != c.action || !slices.Equal(r.Fields, c.identity) || r.Route.Bypass != c.bypass {
			t.Errorf("got action %d, headers %q and bypass %v, want %+v", v.Action, r.Fields, r.Route.Bypass, c)
		}
	}
	if rt.Bypass {
		t.Error("a personal request changed the route of all requests")
	}
}

func TestWaitForAHashingSlotEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, start := &New().hashQueue, time.Now()
		for range max(1, runtime.GOMAXPROCS(0)/2) {
			if !q.acquire(t.Context(), netip.Addr{}) {
				t.Fatal("want a slot for half of the cores")
			}
		}
		if ok := q.acquire(t.Context(), netip.Addr{}); ok || time.Since(start) != 10*time.Second {
			t.Errorf("one more request gets %v after %v, want a refusal after 10s", ok, time.Since(start))
		}
	})
}

func TestFullQueueRefusesTheNewestRequestInATie(t *testing.T) {
	var q hashQueue
	var last chan bool
	for i := range passwordQueueMax + 1 {
		client := byte(i)
		if client == 255 {
			client = 1 // it has two requests when client 0 sends its second
		}
		last = make(chan bool, 1)
		q.enqueue(netip.AddrFrom4([4]byte{10, 0, 0, client}), last)
	}
	if len(last) == 0 || <-last {
		t.Error("want the newest request refused")
	}
}

func TestClientOnAUnixSocketIsNotRateLimited(t *testing.T) {
	a, rt := New(), guarded(t, route.Policy{Access: route.Access{Rates: []route.Rate{{Requests: 1, Per: time.Hour, Burst: 1}}}})
	for range 3 {
		if v := a.Check(rt, "GET", netip.Addr{}); v.Action != Allow {
			t.Errorf("got %+v, want Allow", v)
		}
	}
}
