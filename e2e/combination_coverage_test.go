package e2e

// The features and outcomes that the combination test must exercise for a pass to be meaningful.

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// comboOutcomes must each be seen over every protocol.
var comboOutcomes = func() map[string]func(*comboVisit, *comboResponse) bool {
	cached := func(r *comboResponse, how string) bool {
		return strings.Contains(fmt.Sprint(r.Header["Cache-Status"]), how)
	}
	all := map[string]func(*comboVisit, *comboResponse) bool{
		"hit":           func(_ *comboVisit, r *comboResponse) bool { return cached(r, "; hit") },
		"protected hit": func(v *comboVisit, r *comboResponse) bool { return cached(r, "; hit") && v.requiredRights != 0 },
		"GraphQL hit": func(v *comboVisit, r *comboResponse) bool {
			return cached(r, "; hit") && strings.HasPrefix(v.path, "/graphql")
		},
		"collapsed fetch":    func(_ *comboVisit, r *comboResponse) bool { return cached(r, "collapsed") },
		"fallback after 5xx": func(_ *comboVisit, r *comboResponse) bool { return cached(r, "detail=fallback") },
		"stale in an outage": func(_ *comboVisit, r *comboResponse) bool { return cached(r, "detail=stale-if-error") },
		"peer fetch":         func(_ *comboVisit, r *comboResponse) bool { return cached(r, "detail=peer") },
		"shared stream":      func(_ *comboVisit, r *comboResponse) bool { return cached(r, "shared-events") && r.body != "" },
		"fallback":           func(_ *comboVisit, r *comboResponse) bool { return r.Header.Get("Cache-Tag") == fallbackPage.path },
		"103": func(v *comboVisit, r *comboResponse) bool {
			return strings.Contains(fmt.Sprint(r.interimHeaders), v.visitor.marker)
		},
		"affinity cookie": func(_ *comboVisit, r *comboResponse) bool {
			return strings.Contains(fmt.Sprint(r.Header["Set-Cookie"]), affinityPrefix)
		},
		"renewed login on a hit": func(_ *comboVisit, r *comboResponse) bool {
			return cached(r, "; hit") && strings.Contains(fmt.Sprint(r.Header["Set-Cookie"]), renewalCookiePrefix)
		},
		"compressed miss": func(v *comboVisit, r *comboResponse) bool {
			return cached(r, "; stored") && r.Header.Get("Content-Encoding") != "" && r.ContentLength < 0 && r.body != ""
		},
		"hit with a folder token": func(v *comboVisit, r *comboResponse) bool { return cached(r, "; hit") && v.token != "" },
		"connection login":        func(v *comboVisit, r *comboResponse) bool { return v.path == "/mail/inbox" && r.successful() },
		"streamed upload":         func(v *comboVisit, r *comboResponse) bool { return v.bodyWithoutLength && r.successful() },
		"no-store header":         func(_ *comboVisit, r *comboResponse) bool { return r.Header.Get("X-Logged-In") != "" },
		"trailer": func(v *comboVisit, r *comboResponse) bool {
			return strings.Contains(fmt.Sprint(r.Trailer), v.visitor.marker)
		},
		"personal body": func(v *comboVisit, r *comboResponse) bool { return strings.Contains(r.body, v.visitor.marker) },
		"range":         func(_ *comboVisit, r *comboResponse) bool { return r.StatusCode == http.StatusPartialContent },
	}
	for _, coding := range []string{"gzip", "br", "zstd"} {
		all[coding] = func(_ *comboVisit, r *comboResponse) bool { return r.Header.Get("Content-Encoding") == coding }
	}
	for right, name := range map[rights]string{passwordRight: "password", signatureRight: "signature", loginRight: "login", addressRight: "address"} {
		all["success by "+name] = func(v *comboVisit, r *comboResponse) bool {
			return v.requiredRights == right && r.successful() && v.resourceExists()
		}
		all["refusal by "+name] = func(v *comboVisit, r *comboResponse) bool {
			return v.requiredRights == right && (r.StatusCode == http.StatusUnauthorized || r.StatusCode == http.StatusForbidden)
		}
	}
	return all
}()

// comboShares are exercised by the last rounds, which only TestCombinations has. The shares of memory and of the backlog
// are not listed, because their rounds may be skipped.
var comboShares = []string{
	"share of handlers", "share of spare handlers", "share of the access log", "share of write_buffers",
}

func wantComboCoverage(t *testing.T, coverage *counterMap, more ...string) {
	want := []string{"requests", "reload", "restart", "tunnel", "dcz", "fetch as a guest", "confirmation", checkExactlyOnce,
		"ticket", "login service with try", "limited token on 1 nodes", "limited token on 3 nodes",
		"image copy from an owner", "missing files on 1 nodes", "missing files on 3 nodes"}
	want = append(want, more...)
	for _, request := range []string{"origin request", "upload to an origin with both versions"} {
		want = append(want, request+" over HTTP/1.1", request+" over HTTP/2.0")
	}
	for _, change := range []string{"publish", "URL purge", "prefix purge", "tag purge", "host purge", "full purge", "soft purge", "write"} {
		want = append(want, "response after "+change)
	}
	for _, feature := range comboFeatures {
		want = append(want, feature.name)
	}
	for _, check := range comboAccessChecks {
		want = append(want, check.name)
	}
	for _, reader := range pathNormalisers {
		want = append(want, reader.name)
	}
	for outcome := range comboOutcomes {
		if want = append(want, outcome+" over HTTP/2.0", outcome+" over HTTP/3.0"); outcome != "103" { // HTTP/1.1 gets no early hints
			want = append(want, outcome+" over HTTP/1.1")
		}
	}
	var summary []string
	for _, name := range want {
		n := coverage.get(name).Load()
		if summary = append(summary, fmt.Sprint(name, ": ", n)); n == 0 {
			t.Errorf("never exercised: %s", name)
		}
	}
	t.Log(strings.Join(summary, "; "))
}
