package view

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestDriftReportsTheMinority(t *testing.T) {
	for versions, want := range map[string]string{ // digest/group of nodes a, b, ...
		"X X X": "", "X X Y": "[c]", "Y X X X Z": "[a e]", "X Y": "[a b]", "X X Y Z": "[a b c d]",
		"X / /": "", "X X Y/shield": "", "X Y/shield Z/shield Z/shield": "[b]",
	} {
		var responses []response
		for i, version := range strings.Fields(versions) {
			digest, group, _ := strings.Cut(version, "/")
			responses = append(responses, response{Name: string(rune('a' + i)), HostsVersion: HostsVersion{group, digest}})
		}
		got := ""
		for _, p := range problemsOf(responses) {
			got += fmt.Sprint(p.Nodes)
			checkEqual(t, "digest shown", strings.ContainsAny(fmt.Sprint(p), "XYZ"), false)
		}
		checkEqual(t, versions, got, want)
	}
}

func TestHostHasOneLineOfErrors(t *testing.T) {
	report := func(host string, errors int) Problem {
		kind := someErrors
		if errors >= 9 {
			kind = mostErrors
		}
		return kind.Problem(fmt.Sprintf("%d of 18; see edge logs", errors), time.Time{}, host)
	}
	for _, test := range []struct {
		nodes    [][]Problem
		want     string
		notified int
	}{
		{[][]Problem{{report("x", 6)}}, "host x: some responses are 5xx: 6 of 18; see edge logs () []\n", 1},
		{[][]Problem{nil, {report("x", 6)}}, "host x: some responses are 5xx: 6 of 18; see edge logs (on b) [b]\n", 1},
		{[][]Problem{nil, {report("x", 6)}, {report("x", 8)}},
			"host x: some responses are 5xx: on b: 6 of 18; on c: 8 of 18; see edge logs (on b, c) [b c]\n", 1},
		{[][]Problem{{report("x", 6)}, {report("x", 12)}},
			"host x: most responses are 5xx: 12 of 18; see edge logs (on b; some also on a) [b]\n", 2},
		{[][]Problem{{report("x", 6), report("y", 7)}, {report("x", 12)}, {report("x", 18)}},
			"host x: most responses are 5xx: on b: 12 of 18; on c: 18 of 18; see edge logs (on b, c; some also on a) [b c]\n" +
				"host y: some responses are 5xx: 7 of 18; see edge logs (on a) [a]\n", 3},
	} {
		var responses []response
		for i, problems := range test.nodes {
			responses = append(responses, response{Name: string(rune('a' + i)), Problems: problems})
		}
		var got strings.Builder
		for _, p := range problemsOf(responses) {
			fmt.Fprintf(&got, "%s: %s (%s) %v\n", p.What, p.Detail, p.Where, p.Nodes)
		}
		checkEqual(t, "lines", got.String(), test.want)
		checkEqual(t, "problems for notifications", len(distinctProblems(responses)), test.notified)
	}
}

func TestServerErrorsAreReportedAsProblems(t *testing.T) {
	var h history
	var total HostCounters
	for i, step := range []struct {
		seconds, every   int
		requests, errors uint64
		want             string
	}{
		{4, 1, 1, 1, ""},
		{1, 1, 1, 1, Critical},
		{10, 1, 100, 1, ""},
		{10, 1, 100, 10, Warning},
		{10, 1, 100, 100, Critical},
		{60, 1, 0, 0, ""},
		{60, 8, 1, 1, Critical}, // a quiet host
	} {
		for second := range step.seconds {
			if second%step.every == 0 {
				total.Requests, total.Errors = total.Requests+step.requests, total.Errors+step.errors
			}
			h.add(func(host func(string, HostCounters)) Counters {
				host("a.test", total)
				host("", total)
				host("healthy.test", HostCounters{Requests: 1000 * total.Requests})
				return Counters{}
			}, new(recorder))
		}
		got := ""
		for _, p := range h.errorProblems() {
			got += p.Level
		}
		checkEqual(t, fmt.Sprint("step ", i), got, step.want)
	}
}

func TestErrorsOfAModeratelyBusyHost(t *testing.T) {
	for name, c := range map[string]struct {
		fails func(request int) bool // of 180 in a minute
		want  int
	}{
		"one in ten":          {func(i int) bool { return i%10 == 0 }, 1},
		"a deploy that ended": {func(i int) bool { return i > 60 && i < 120 || i == 175 }, 0},
		"3 % with a cluster":  {func(i int) bool { return i%40 == 0 || i == 175 }, 0},
	} {
		var h history
		var total HostCounters
		for i := range 180 {
			if total.Requests++; c.fails(i) {
				total.Errors++
			}
			if i%3 == 2 {
				h.add(func(host func(string, HostCounters)) Counters { host("a.test", total); return Counters{} }, new(recorder))
			}
		}
		checkEqual(t, name, len(h.errorProblems()), c.want)
	}
}

func TestIntervalKeepsTheReasonOfMostRequests(t *testing.T) {
	n := &testNode{View: New(Config{})}
	refused, stored := request(Uncacheable, "/page"), request(Fetched, "/page")
	refused.Status, stored.TTL = 403, 60
	n.recordRequests(1, stored)
	n.recordRequests(40, refused)
	n.recordRequests(1, stored)
	why := map[string]string{}
	for _, row := range n.IntervalRows(false) {
		why[row.List] = row.Why
	}
	checkEqual(t, "past fetches", why["fetches"], "status 403, "+Reason("private"))
	checkEqual(t, "past errors", why["errors"], "status 403, "+Reason("private"))
	checkEqual(t, "live fetches", n.topRowsOf(byFetches, "")[0].Why, "fresh for only 60 s")
	checkEqual(t, "reasons", n.topRowsOf(byReasons, "")[1].PerMinute, 2.0)
}

func TestReasonsIncludeStatusAndVary(t *testing.T) {
	n := &testNode{View: New(Config{})}
	missing, variant := request(Uncacheable, "/logo.png"), request(Fetched, "/article")
	missing.Status, variant.Outcome, variant.Fetch.Vary = 404, "vary-miss", "cookie"
	n.recordRequests(2, missing)
	n.recordRequests(1, variant)
	fetches, want := n.topRowsOf(byFetches, ""), "status 404, "+Reason("private")
	checkEqual(t, "fetches", fetches[0].Why, want)
	checkEqual(t, "errors", n.topRowsOf(byErrors, "")[0].Why, want)
	checkEqual(t, "explain", n.LastFetch(missing.Host, missing.Target).Text, want)
	checkEqual(t, "variant", fetches[1].Why, Reason("vary-miss")+" (Vary: cookie)")
}

// dropFirstParameter drops the first parameter of a query.
type dropFirstParameter struct{}

func (dropFirstParameter) AppendQuery(dst []byte, query string) []byte {
	_, rest, _ := strings.Cut(query, "&")
	return append(dst, rest...)
}

func TestReasonNamesTheParameterThatVaries(t *testing.T) {
	for query, want := range map[string]string{ // N differs for each request, and M has 3 values
		"utm=N&page=M&session=N&lang=de":          "strings: session varies most; see cache.key.query",
		"utm=N&a=1&b=1&c=1&d=1&e=1&f=1&g=1&sid=N": "strings: sid varies most; see cache.key.query",
		"utm=N&secretN":                           "strings: see cache.key.query",
		"utm=N&secretN=N":                         "strings: see cache.key.query",
		"utm=N&page=M":                            "not stored yet",
	} {
		n := &testNode{View: New(Config{})}
		for i := range 500 {
			r := request(Fetched, "/?"+strings.NewReplacer("N", fmt.Sprint(i), "M", fmt.Sprint(i%3)).Replace(query))
			r.KeyRules, r.TTL = dropFirstParameter{}, 3600
			n.recordRequests(1, r)
		}
		if got := n.topRowsOf(byFetches, "")[0].Why; !strings.HasSuffix(got, want) {
			t.Errorf("%s: %s", query, got)
		}
	}
}

// A body that waits for its second request is cacheable, but edge explain must say why it is not stored.
func TestFirstRequestIsExplained(t *testing.T) {
	n := &testNode{View: New(Config{})}
	first := request(Fetched, "/film.mp4")
	first.Detail = "first-request"
	n.recordRequests(1, first)
	checkEqual(t, "explain", n.LastFetch(first.Host, first.Target).Text, Reason("first-request"))
}
