package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"

	"edgecdn/purge"
)

func postPurge(token, body string, header ...string) testRequest {
	return testRequest{method: "POST", path: "/v1/purges", authorization: "Bearer " + token, body: body, header: header}
}

// purgeSummary holds the fields of a purge request that the tests compare.
type purgeSummary struct {
	Kind    purge.Kind
	Host    string // only for group purges
	Targets []string
	Soft    bool
	Reason  string
}

func TestPurgesOfEachKind(t *testing.T) {
	fake := &purgesFake{}
	s, token, _ := newTestServer(t, &fakeNode{purges: fake})
	for _, tt := range []struct {
		name, body string
		want       purgeSummary
	}{
		{"URLs in canonical form, once", `{"urls":["HTTPS://WWW.Example.COM:443/a%2Fb?x=1&y","https://www.example.com./a%2Fb?x=1&y","http://[0:0::1]:080","http://a.example?q"]}`,
			purgeSummary{Kind: purge.URL, Targets: []string{"https://www.example.com/a%2Fb?x=1&y", "http://[::1]/", "http://a.example/?q"}}},
		{"soft, with a reason", `{"urls":["http://a.example/"],"mode":"soft","reason":"typo \u00fc","dry_run":false}`,
			purgeSummary{Kind: purge.URL, Targets: []string{"http://a.example/"}, Soft: true, Reason: "typo ü"}},
		{"prefixes", `{"prefixes":["WWW.example.com/static/","www.example.com/static","a.example:8443//x%20/"],"mode":"hard"}`,
			purgeSummary{Kind: purge.Prefix, Targets: []string{"www.example.com/static", "a.example:8443//x%20"}}},
		{"hosts", `{"hosts":["A.example.","b.example:8443","[::1]"]}`,
			purgeSummary{Kind: purge.Host, Targets: []string{"a.example", "b.example:8443", "[::1]"}}},
		{"groups", `{"groups":{"host":"A.example","names":["one","two, with a comma","one"]}}`,
			purgeSummary{Kind: purge.Group, Host: "a.example", Targets: []string{"one", "two, with a comma"}}},
		{"after a byte order mark", "\ufeff" + `{"hosts":["a.example"]}`, purgeSummary{Kind: purge.Host, Targets: []string{"a.example"}}},
		{"all", `{"all":true}`, purgeSummary{Kind: purge.All}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := s.do(postPurge(token, tt.body))
			var got acceptedResponse
			if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != 202 {
				t.Fatalf("%d %v %s", w.Code, err, w.Body)
			}
			self := "/v1/purges/" + got.ID.String()
			if want := (acceptedResponse{got.ID, purge.Applied, purgesLinks{self, "/v1/purges/events"}, nil}); !reflect.DeepEqual(got, want) || w.Header().Get("Location") != self {
				t.Errorf("answer %+v, Location %s", got, w.Header().Get("Location"))
			}
			req := fake.lastRequest(t)
			summary := purgeSummary{Kind: req.Kind, Targets: targetNames(req), Soft: req.Soft, Reason: req.Reason}
			if req.Kind == purge.Group {
				summary.Host = req.Targets[0].Host
			}
			if diff := cmp.Diff(tt.want, summary); diff != "" || req.Actor != "ops" {
				t.Errorf("by %s: %s", req.Actor, diff)
			}
			if w := s.do(testRequest{path: self, authorization: "Bearer " + token}); w.Code != 200 || !strings.Contains(w.Body.String(), got.ID.String()) {
				t.Errorf("receipt: %d %s", w.Code, w.Body)
			}
		})
	}
	if got := s.stats.PurgesAccepted.Load(); got != 7 {
		t.Errorf("counted %d", got)
	}
}

func TestPurgeIsRefused(t *testing.T) {
	fake := &purgesFake{}
	s, token, _ := newTestServer(t, &fakeNode{purges: fake})
	many := func(n int, of string) string { return strings.TrimSuffix(strings.Repeat(of+",", n), ",") }
	for _, tt := range []struct {
		name, body string
		status     int
		want       string // substrings of the response, separated by |
	}{
		{"not JSON", `urls=x`, 400, "a single JSON object"},
		{"a mark and nothing", "\ufeff", 400, "a single JSON object"},
		{"cut off", `{"urls":["http://a/"]`, 400, "a single JSON object"},
		{"a comma after the last URL", `{"urls":["http://a/",]}`, 400, "']' looking for beginning of value"},
		{"a comma after the last field", `{"all":true,}`, 400, "'}' looking for beginning of object key"},
		{"two objects", `{"all":true}{"all":true}`, 400, "unexpected data after"},
		{"a list", `[]`, 400, "a single JSON object"},
		{"nothing named", `{}`, 422, "nothing to purge: specify"},
		{"unknown field", `{"urls":["http://a/"],"wildcards":true}`, 422, `"field": "wildcards"|is not a known field`},
		{"names are in lower case", `{"URLs":["http://a/"]}`, 422, `"field": "URLs"|is not a known field`},
		{"said twice", `{"all":true,"all":true}`, 422, `"field": "all"|twice`},
		{"several kinds", `{"urls":["http://a/"],"hosts":["a"]}`, 422, `"field": "hosts"|cannot be combined with urls`},
		{"several kinds with groups", `{"groups":{"host":"a","names":["x"]},"all":true}`, 422, `"field": "all"|cannot be combined with groups`},
		{"regular expressions", `{"regex":".*"}`, 422, `"field": "regex"|regular expressions are not supported`},
		{"empty list", `{"urls":[]}`, 422, `"field": "urls"|nothing is listed`},
		{"null", `{"urls":null}`, 422, `"field": "urls"|list of strings`},
		{"not a list", `{"urls":{"url":"http://a/"}}`, 422, `"field": "urls"|list of strings`},
		{"not a text", `{"urls":["http://a/",7,null]}`, 422, `"field": "urls[1]"|"field": "urls[2]"|is not a string`},
		{"too many URLs", `{"urls":[` + many(purge.URLsMax+1, `"http://a/"`) + `]}`, 422, `"field": "urls"|at most 10000`},
		{"too many prefixes", `{"prefixes":[` + many(purge.PrefixesMax+1, `"a/b"`) + `]}`, 422, `"field": "prefixes"|at most 256`},
		{"too many groups", `{"groups":{"host":"a","names":[` + many(purge.GroupsMax+1, `"b"`) + `]}}`, 422, `"field": "groups.names"|at most 256`},
		{"too many wrong ones", `{"urls":[` + many(30, `"x"`) + `]}`, 422, `"field": "urls[19]"|and 10 more`},
		{"relative URL", `{"urls":["/a"]}`, 422, `"field": "urls[0]"|absolute`},
		{"another scheme", `{"urls":["ftp://a/"]}`, 422, `"field": "urls[0]"|absolute`},
		{"no host", `{"urls":["https:///a"]}`, 422, `"field": "urls[0]"|host`},
		{"user", `{"urls":["https://me@a/"]}`, 422, `"field": "urls[0]"|host`},
		{"fragment", `{"urls":["https://a/#b"]}`, 422, `"field": "urls[0]"|fragment`},
		{"space", `{"urls":["https://a/b c"]}`, 422, `"field": "urls[0]"|space`},
		{"invisible character", `{"urls":["https://a/\u200bb"]}`, 422, `"field": "urls[0]"|percent-encode`},
		{"too long", `{"urls":["https://a/` + strings.Repeat("x", purge.TargetBytesMax) + `"]}`, 422, `"field": "urls[0]"|longer`},
		{"prefix with another scheme", `{"prefixes":["ftp://a/b"]}`, 422, `"field": "prefixes[0]"|scheme`},
		{"prefix that is a host", `{"prefixes":["a/"]}`, 422, `"field": "prefixes[0]"|hosts`},
		{"prefix that ends in slashes", `{"prefixes":["a//","a/b//"]}`, 422, `"field": "prefixes[0]"|"field": "prefixes[1]"|two slashes`},
		{"prefix with query", `{"prefixes":["a/b?c"]}`, 422, `"field": "prefixes[0]"|query`},
		{"prefix with wildcard", `{"prefixes":["a/b/*"]}`, 422, `"field": "prefixes[0]"|cannot contain a query or *`},
		{"prefix without host", `{"prefixes":["/b"]}`, 422, `"field": "prefixes[0]"|has no host`},
		{"URL as a host", `{"hosts":["https://a/b"]}`, 422, `"field": "hosts[0]"|remove the path`},
		{"host with path", `{"hosts":["a/b"]}`, 422, `"field": "hosts[0]"|remove the path`},
		{"host with the usual port", `{"hosts":["a:443","[::1]:80"]}`, 422, `"field": "hosts[0]"|"field": "hosts[1]"|port`},
		{"wildcard host", `{"hosts":["*.a"]}`, 422, `"field": "hosts[0]"|wildcards`},
		{"groups as a list", `{"groups":["a"]}`, 422, `"field": "groups"|must be an object`},
		{"groups without host", `{"groups":{"names":["a"]}}`, 422, `"field": "groups.host"|missing`},
		{"groups without names", `{"groups":{"host":"a"}}`, 422, `"field": "groups.names"|missing`},
		{"groups with more", `{"groups":{"host":"a","names":["a"],"x":1}}`, 422, `"field": "groups.x"|not a known field`},
		{"groups with a field twice", `{"groups":{"host":"a","host":"b","names":["a"]}}`, 422, `"field": "groups.host"|twice`},
		{"host of groups that is none", `{"groups":{"host":7,"names":["a"]}}`, 422, `"field": "groups.host"|not a string`},
		{"group of nothing", `{"groups":{"host":"a","names":[""," ","c\nd","ü"]}}`, 422, `"field": "groups.names[0]"|"field": "groups.names[1]"|"field": "groups.names[2]"|"field": "groups.names[3]"`},
		{"all is false", `{"all":false}`, 422, `"field": "all"|true`},
		{"another mode", `{"all":true,"mode":"gentle"}`, 422, `"field": "mode"|hard`},
		{"dry run as a text", `{"all":true,"dry_run":"yes"}`, 422, `"field": "dry_run"|true or false`},
		{"reason too long", `{"all":true,"reason":"` + strings.Repeat("x", purge.ReasonBytesMax+1) + `"}`, 422, `"field": "reason"|bytes`},
		{"too large", `{"reason":"` + strings.Repeat("x", bodyBytesMax) + `"}`, 413, "larger than 4194304"},
		{"unknown names are cut", `{"` + strings.Repeat("x", 1000) + `":1}`, 422, `"field": "` + strings.Repeat("x", 40) + `"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := s.do(postPurge(token, tt.body))
			if w.Code != tt.status {
				t.Errorf("%d, want %d", w.Code, tt.status)
			}
			for want := range strings.SplitSeq(tt.want, "|") {
				if !strings.Contains(w.Body.String(), want) {
					t.Errorf("no %s in %s", want, w.Body)
				}
			}
		})
	}
	if len(fake.requests) > 0 {
		t.Errorf("purged %+v", fake.requests)
	}
	if s.stats.PurgesRefused.Load() == 0 {
		t.Error("not counted")
	}
}

func TestPurgeRequiresJSON(t *testing.T) {
	fake := &purgesFake{}
	s, token, _ := newTestServer(t, &fakeNode{purges: fake})
	for media, want := range map[string]int{
		"application/json": 202, "application/json; charset=utf-8": 202, "Application/JSON": 202,
		"text/plain": 415, "application/x-www-form-urlencoded": 415, "application/jsonp": 415, ";": 415, "": 415,
	} {
		if w := s.do(postPurge(token, `{"all":true}`, "Content-Type", media)); w.Code != want {
			t.Errorf("%q: %d, want %d", media, w.Code, want)
		}
	}
	r := postPurge(token, "x").build()
	r.Body = io.NopCloser(iotest.ErrReader(errFake))
	w := s.serve(r)
	if w.Code != 400 || !strings.Contains(w.Body.String(), "cannot read the request body") {
		t.Errorf("a body that breaks off: %d %s", w.Code, w.Body)
	}
}

func TestPurgeWaits(t *testing.T) {
	fake := &purgesFake{}
	s, token, _ := newTestServer(t, &fakeNode{purges: fake})
	withQuery := func(query string) testRequest {
		a := postPurge(token, `{"urls":["https://a/"]}`)
		a.path += query
		return a
	}
	w := s.do(withQuery("?wait=all&timeout=5s"))
	var receipt purge.Receipt
	if err := json.Unmarshal(w.Body.Bytes(), &receipt); err != nil || w.Code != 200 || receipt.ID != purgeID(1) || receipt.State != purge.Applied {
		t.Errorf("%d %v %s", w.Code, err, w.Body)
	}
	fake.unblockWait = make(chan struct{}) // never closed, so Wait times out
	if w := s.do(withQuery("?wait=all&timeout=1ms")); w.Code != 202 {
		t.Errorf("when the time is over: %d %s", w.Code, w.Body)
	}
	if w := s.do(withQuery("")); w.Code != 202 {
		t.Errorf("without: %d", w.Code)
	}
	for query, field := range map[string]string{
		"?wait=none": "wait", "?timeout=5s": "wait", "?wait=all&timeout=0s": "timeout", "?wait=all&timeout=61s": "timeout",
		"?wait=all&timeout=x": "timeout", "?wait=all&wait=all": "wait", "?x=1": "x", "?wait=all&%zz": "",
	} {
		w := s.do(withQuery(query))
		if w.Code != 400 || !strings.Contains(w.Body.String(), `"field": "`+field+`"`) && field != "" {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		}
	}
	if len(fake.requests) != 3 {
		t.Errorf("%d purges, want 3", len(fake.requests))
	}
}

func TestDryRun(t *testing.T) {
	fake := &purgesFake{}
	s, token, _ := newTestServer(t, &fakeNode{purges: fake})
	w := s.do(postPurge(token, `{"hosts":["a.example"],"dry_run":true}`))
	var receipt purge.Receipt
	if err := json.Unmarshal(w.Body.Bytes(), &receipt); err != nil || w.Code != 200 || !receipt.DryRun || receipt.ID != (purge.ID{}) || receipt.Counts.Disk != 2 {
		t.Errorf("%d %v %s", w.Code, err, w.Body)
	}
	if len(fake.requests) > 0 {
		t.Error("purged")
	}
	if b, err := os.ReadFile(s.audit.path); err == nil {
		t.Errorf("a dry run changes nothing, but %s", b)
	}
	fake.err = errFake
	if w := s.do(postPurge(token, `{"hosts":["a.example"],"dry_run":true}`)); w.Code != 500 {
		t.Errorf("one that fails: %d", w.Code)
	}
}

func TestIdempotencyKey(t *testing.T) {
	fake := &purgesFake{}
	s, token, _ := newTestServer(t, &fakeNode{purges: fake})
	body := `{"urls":["https://a/"]}`
	first := s.do(postPurge(token, body, "Idempotency-Key", `"k1"`))
	for _, same := range []string{body, `{ "mode": "hard", "urls": ["HTTPS://A:443/"] }`} {
		if again := s.do(postPurge(token, same, "Idempotency-Key", "k1")); again.Code != 202 || again.Body.String() != first.Body.String() {
			t.Errorf("%d %s, at first %s", again.Code, again.Body, first.Body)
		}
	}
	for _, other := range []string{`{"urls":["https://a/b"]}`, `{"urls":["https://a/"],"mode":"soft"}`, `{"prefixes":["a/b"]}`} {
		if w := s.do(postPurge(token, other, "Idempotency-Key", "k1")); w.Code != 422 || !strings.Contains(w.Body.String(), "Idempotency-Key") {
			t.Errorf("%s: %d %s", other, w.Code, w.Body)
		}
	}
	if len(fake.requests) != 1 || fake.requests[0].Key != "k1" {
		t.Errorf("made %+v", fake.requests)
	}
	other := addToken(t, s, Token{Name: "ci", Scopes: []string{"purge"}})
	if w := s.do(postPurge(other, `{"urls":["https://b/"]}`, "Idempotency-Key", "k1")); w.Code != 202 {
		t.Errorf("the key of another token: %d", w.Code)
	}
	for _, bad := range []string{"", `""`, "a b", "ü", strings.Repeat("x", idempotencyKeyBytesMax+1), `a"b`} {
		if w := s.do(postPurge(token, body, "Idempotency-Key", bad)); w.Code != 400 {
			t.Errorf("%q: %d", bad, w.Code)
		}
	}
	r := postPurge(token, body).build()
	r.Header["Idempotency-Key"] = []string{"a", "b"}
	if w := s.serve(r); w.Code != 400 {
		t.Errorf("two fields: %d", w.Code)
	}
}

// A token that is restricted to some hosts cannot purge other hosts with any kind of purge.
func TestPurgesAreLimitedToHosts(t *testing.T) {
	fake := &purgesFake{}
	s, _, _ := newTestServer(t, &fakeNode{purges: fake})
	token := addToken(t, s, Token{Name: "cms", Scopes: []string{"purge"}, Hosts: []string{"www.example.com", "*.img.example.com"}})
	all := addToken(t, s, Token{Name: "all", Scopes: []string{"purge:all"}})
	for _, tt := range []struct {
		token, body string
		status      int
		want        string
	}{
		{token, `{"urls":["https://www.example.com/","http://www.example.com:8080/","https://a.img.example.com/"]}`, 202, ""},
		{token, `{"urls":["https://www.example.com/","https://img.example.com/"]}`, 403, `"field": "urls[1]"`},
		{token, `{"urls":["https://www.example.com/","https://www.example.com/","https://example.com/"]}`, 403, `"field": "urls[2]"`},
		{token, `{"urls":["https://www.example.com.evil.example/"]}`, 403, `"field": "urls[0]"`},
		{token, `{"prefixes":["www.example.com/a"]}`, 202, ""},
		{token, `{"prefixes":["example.com/www.example.com"]}`, 403, `"field": "prefixes[0]"`},
		{token, `{"hosts":["WWW.EXAMPLE.COM."]}`, 202, ""},
		{token, `{"hosts":["example.com"]}`, 403, `"field": "hosts[0]"`},
		{token, `{"groups":{"host":"www.example.com","names":["x"]}}`, 202, ""},
		{token, `{"groups":{"host":"example.com","names":["x","y"]}}`, 403, `"field": "groups.host"`},
		{token, `{"all":true}`, 403, "purge:all"},
		{token, `{"all":true,"dry_run":true}`, 403, "purge:all"},
		{token, `{"hosts":["example.com"],"dry_run":true}`, 403, `"field": "hosts[0]"`},
		{all, `{"all":true}`, 202, ""},
		{all, `{"hosts":["www.example.com"]}`, 403, `"field": "hosts[0]"`},
	} {
		before := len(fake.requests)
		w := s.do(postPurge(tt.token, tt.body))
		if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) || (len(fake.requests) > before) != (tt.status == 202) {
			t.Errorf("%s: %d %s", tt.body, w.Code, w.Body)
		}
	}
	b, err := os.ReadFile(s.audit.path)
	if err != nil || !bytes.Contains(b, []byte(`"what":"purge host example.com","status":403`)) || !bytes.Contains(b, []byte(`"what":"purge group of www.example.com x","status":202,"result":"purge `+purgeID(4).String()+`"`)) {
		t.Errorf("%v: audit log %s", err, b)
	}
}

func TestAuditLogHasNoPasswords(t *testing.T) {
	s, token, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
	const url = "https://user:password@localhost/a"
	s.do(postPurge(token, `{"urls":["`+url+`"]}`))
	s.do(testRequest{method: "PURGE", path: url, authorization: "Bearer " + token})
	if b, _ := os.ReadFile(s.audit.path); bytes.Contains(b, []byte("password@")) || bytes.Count(b, []byte("https://***@")) < 3 {
		t.Errorf("audit log %s", b)
	}
}

func TestPurgeErrors(t *testing.T) {
	fake := &purgesFake{}
	n := &fakeNode{purges: fake}
	s, token, logged := newTestServer(t, n)
	for _, tt := range []struct {
		err    error
		status int
		want   string
	}{
		{fmt.Errorf("%w: it is too large", purge.ErrInvalid), 422, `"detail": "it is too large"`},
		{fmt.Errorf("log: %w", purge.ErrFull), 503, "waiting to be logged or swept"},
		{&purge.FullError{Node: "b", SweepPercent: 40}, 503, "node b has too many purges waiting for its sweep, which is 40% done"},
		{fmt.Errorf("disk: %w", purge.ErrNotDurable), 503, "could not be written to the log, so other nodes may not get it"},
		{errFake, 500, "see the node's log"},
	} {
		fake.err = tt.err
		for _, a := range []testRequest{postPurge(token, `{"hosts":["a"]}`), {method: "PURGE", path: "http://a/", authorization: "Bearer " + token}} {
			if w := s.do(a); w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
				t.Errorf("%v: %d %s", tt.err, w.Code, w.Body)
			}
		}
	}
	if !strings.Contains(logged.String(), "fake: broken") {
		t.Errorf("log %s", logged)
	}
	for range purgeBodiesMax {
		s.purgeSlots.acquire(findCredential(s.activeConfig.Load().credentials, token))
	}
	if w := s.do(postPurge(token, `{"hosts":["a"]}`)); w.Code != 503 || w.Header().Get("Retry-After") == "" {
		t.Errorf("with all slots taken: %d", w.Code)
	}
	n.purges = nil
	for _, a := range []testRequest{postPurge(token, `{"hosts":["a"]}`), {path: "/v1/purges"}, {path: "/v1/purges/p1"}, {path: "/v1/purges/events"}, {method: "PURGE", path: "http://a/"}} {
		a.authorization = "Bearer " + token
		if w := s.do(a); w.Code != 503 || !strings.Contains(w.Body.String(), "starting") {
			t.Errorf("%s %s while starting: %d", a.method, a.path, w.Code)
		}
	}
}

func TestPurgesAreListed(t *testing.T) {
	s, token, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
	ci := addToken(t, s, Token{Name: "ci", Scopes: []string{"purge"}})
	for i := range 25 {
		by := token
		if i%5 == 0 {
			by = ci
		}
		s.do(postPurge(by, fmt.Sprintf(`{"urls":["https://a/%d"]}`, i)))
	}
	walk := func(token, path string) (ids []string, pages int) {
		for path != "" {
			w := s.do(testRequest{path: path, authorization: "Bearer " + token})
			var p purgePage
			if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil || w.Code != 200 {
				t.Fatalf("%d %v", w.Code, err)
			}
			for _, r := range p.Purges {
				ids = append(ids, r.ID.String())
			}
			path = p.Next
			pages++
		}
		return ids, pages
	}
	if ids, pages := walk(token, "/v1/purges?limit=10"); len(ids) != 25 || pages != 3 || ids[0] != purgeID(25).String() || ids[24] != purgeID(1).String() {
		t.Errorf("%d pages: %v", pages, ids)
	}
	if ids, _ := walk(ci, "/v1/purges"); fmt.Sprint(ids) != fmt.Sprint([]purge.ID{purgeID(21), purgeID(16), purgeID(11), purgeID(6), purgeID(1)}) {
		t.Errorf("what ci purged: %v", ids)
	}
	if ids, pages := walk(ci, "/v1/purges?limit=2"); len(ids) != 5 || pages != 3 {
		t.Errorf("ci needs %d pages for %d purges, want 3 for 5", pages, len(ids))
	}
	// Long target lists are truncated in a page of receipts.
	s.do(postPurge(token, `{"hosts":["`+strings.Join(strings.Split("abcdefghijkl", ""), `","`)+`"]}`))
	var p purgePage
	if err := json.Unmarshal(s.do(testRequest{path: "/v1/purges?limit=1", authorization: "Bearer " + token}).Body.Bytes(), &p); err != nil || len(p.Purges[0].Targets) != pageTargetsMax || p.Purges[0].TargetsTotal != 12 {
		t.Errorf("%v, %+v", err, p)
	}
	for path, want := range map[string]int{"/v1/purges/" + purgeID(1).String(): 200, "/v1/purges/" + purgeID(2).String(): 404, "/v1/purges/p9": 404} {
		if w := s.do(testRequest{path: path, authorization: "Bearer " + ci}); w.Code != want {
			t.Errorf("%s for ci: %d, want %d", path, w.Code, want)
		}
	}
	for _, query := range []string{"?limit=0", "?limit=101", "?limit=x", "?limit=", "?after=1"} {
		if w := s.do(testRequest{path: "/v1/purges" + query, authorization: "Bearer " + token}); w.Code != 400 {
			t.Errorf("%s: %d", query, w.Code)
		}
	}
}
