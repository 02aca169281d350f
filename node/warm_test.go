package node

// A warm node that has reloaded a change answers like a fresh node that has started with it. Each of warmCases has
// its own host and origin, so that two nodes and one reload serve them all.

import (
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"edgecdn/admin/view"
	"edgecdn/cache/purged"
	"edgecdn/origin"
	"edgecdn/request/route"
)

func warmHost(row int) string { return fmt.Sprintf("row%d.test", row) }

// warmConfig returns the origins and hosts of all cases, with the settings that pick selects.
func warmConfig(pick func(warmCase) string) string {
	origins := `web: {url: "WEB"}, twin: {url: "WEB"}, api: {url: "API"}, refusing: {url: "REFUSING"}, files: {` + fileOrigin + "}"
	hosts := ""
	for row, tt := range warmCases {
		settings := pick(tt)
		switch {
		case strings.HasPrefix(tt.key, "origin."):
			origins += fmt.Sprintf(", row%d: {%s}", row, settings)
			settings = fmt.Sprintf("origin: row%d", row)
		case tt.key != "host.origin":
			settings = "origin: web, " + settings
		}
		hosts += fmt.Sprintf("  - {names: [%s], %s}\n", warmHost(row), settings)
	}
	return "origins: {" + origins + "}\nhosts:\n" + hosts
}

// startWarmOrigins starts the origins that both nodes use, and returns a function that puts them into a configuration.
func startWarmOrigins(t *testing.T) func(string) string {
	files := &ruleSite{t: t, dir: t.TempDir()}
	files.writeFiles("index.html", "a.html", ".env", "new/index.html")
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(refusing.Close)
	api := startScriptedOrigin(t, "api")
	return strings.NewReplacer("WEB", startScriptedOrigin(t, "web"), "API", api, "ADDRESS", strings.TrimPrefix(api, "http://"),
		"REFUSING", refusing.URL, "FILES", files.dir).Replace
}

// warmRequest gives a request's response a TTL that outlasts the test, unless the request scripts another.
func warmRequest(request string) string {
	request, script, _ := strings.Cut(cmp.Or(request, "GET /page"), " | Say: ")
	return request + " | Say: Cache-Control: max-age=3600;" + script
}

// unstableLines matches what differs between any two requests, in a response header or in the origin's echo.
var unstableLines = regexp.MustCompile(`(?i)^(date|age|content-length|x-request-id|cdn-loop|x-amz-[a-z0-9-]+|authorization): `)

// observe sends the request of a case twice, and again after a purge of the tag "news". It reports whether the first
// response was a hit, and describes the second, its stored copy, and the effect of the purge.
func (s *ruleSite) observe(row int) (wasHit bool, lines []string) {
	host, request := warmHost(row), warmRequest(warmCases[row].request)
	send := func() (resp *http.Response, body string, hit bool) {
		resp, body = s.send(host, request)
		s.awaitFills()
		return resp, body, strings.Contains(resp.Header.Get("Cache-Status"), "; hit")
	}
	_, _, wasHit = send()
	resp, body, hit := send()
	if resp.Header.Get("Content-Encoding") == "gzip" {
		body = gunzip(s.t, body)
	}
	showsKey := strings.Contains(resp.Header.Get("Cache-Status"), "key=")
	resp.Header.Del("Cache-Status")
	var header strings.Builder
	resp.Header.Write(&header)
	lines = slices.DeleteFunc(strings.Split(header.String()+body, "\n"), unstableLines.MatchString)
	lines = append(lines, resp.Status, fmt.Sprint("hit: ", hit), fmt.Sprint("shows its key: ", showsKey))
	url := "http://" + host + strings.Fields(request)[1]
	if c := s.explainer().Explain(view.ExplainQuery{URL: url, Method: "GET"}).Copy; hit && c != nil {
		lines = append(lines, fmt.Sprint("TTL and stale windows: ", c.Lifetime, c.StaleWhileRevalidate, c.StaleIfError))
	}
	s.applyPurge(purged.Purge{Kind: purged.Group, Host: host, Name: "news"})
	_, _, hit = send()
	lines = append(lines, fmt.Sprint("hit after a purge by tag: ", hit))
	slices.Sort(lines)
	return wasHit, lines
}

func gunzip(t testing.TB, body string) string {
	r, err := gzip.NewReader(strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(plain)
}

func TestWarmNodeEqualsAFreshOne(t *testing.T) {
	localize := startWarmOrigins(t)
	before := localize(warmConfig(func(tt warmCase) string { return tt.before }))
	after := localize(warmConfig(func(tt warmCase) string { return tt.after }))
	warm, fresh := startRuleSite(t, before), startRuleSite(t, after)
	earlier := make([][]string, len(warmCases))
	for row, tt := range warmCases {
		if tt.stored != "" {
			warm.send(warmHost(row), warmRequest(tt.stored))
			warm.awaitFills()
		}
		_, earlier[row] = warm.observe(row)
	}
	old := warm.reloader.Current()
	// edit would cause a second, automatic reload. During that, a response to a purged URL is not stored.
	warm.save(before, after)
	warm.await("the saved file is active", func() bool { return warm.reloader.Status().Reloads == 1 })
	advised := old.HostsToPurge(warm.reloader.Current())
	for row, tt := range warmCases {
		name := fmt.Sprintf("%s from {%s} to {%s}", tt.key, tt.before, tt.after)
		_, want := fresh.observe(row)
		stayedAHit, got := warm.observe(row)
		if unchanged := slices.Equal(earlier[row], want); unchanged != (tt.effect == isNotObserved) {
			t.Errorf("%s: the response is unchanged: %t, want the opposite\n%q", name, unchanged, want)
		}
		if needsPurge := !slices.Equal(got, want); needsPurge != (tt.effect == awaitsPurge) {
			t.Errorf("%s: needs a purge: %t, want the opposite\nwarm:  %q\nfresh: %q", name, needsPurge, got, want)
		}
		if isAdvised := slices.Contains(advised, warmHost(row)); isAdvised != (tt.effect == awaitsPurge) {
			t.Errorf("%s: a purge is advised: %t, want the opposite", name, isAdvised)
		}
		isHit := func(lines []string) bool { return slices.Contains(lines, "hit: true") }
		if tt.effect != refetches && isHit(earlier[row]) && (isHit(want) || tt.effect == awaitsPurge) && !stayedAHit {
			t.Errorf("%s: the first request after the reload is a miss, want a hit", name)
		}
		warm.purgeHost(warmHost(row))
		if _, got := warm.observe(row); !slices.Equal(got, want) {
			t.Errorf("%s: after a purge\nwarm:  %q\nfresh: %q", name, got, want)
		}
	}
}

func TestWarmCasesCoverEveryBlock(t *testing.T) {
	var check func(path string, block reflect.Type)
	check = func(path string, block reflect.Type) {
		inBlock := func(tt warmCase) bool { return strings.HasPrefix(tt.key, path+".") }
		if !slices.ContainsFunc(warmCases, inBlock) && path != "origin.discover" { // it keeps the servers that it last found
			t.Errorf("want a key of %s in warmCases", path)
		}
		for f := range block.Fields() {
			key, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
			typ := f.Type
			for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
				typ = typ.Elem()
			}
			inherited := typ == reflect.TypeFor[route.Policy]() && path != "host"
			if typ.Kind() == reflect.Struct && f.IsExported() && key != "-" && !inherited {
				check(strings.TrimSuffix(path+"."+key, "."), typ)
			}
		}
	}
	check("host", reflect.TypeFor[route.Host]())
	check("origin", reflect.TypeFor[origin.Config]())
}
