package message

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"edgecdn/request/route"
)

// parseFields parses headers such as "a: 1|b: 2". formatFields is its inverse.
func parseFields(text string) (fields []Field) {
	for line := range strings.SplitSeq(text, "|") {
		if name, value, ok := strings.Cut(line, ": "); ok {
			fields = append(fields, Field{name, value})
		}
	}
	return fields
}

func formatFields(fields []Field) string {
	var lines []string
	for _, f := range fields {
		lines = append(lines, f.Name+": "+f.Value)
	}
	return strings.Join(lines, "|")
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestEditsAffectAllLinesOfOneHeader(t *testing.T) {
	const text = "b: 2|a: 1|b: 1|range: r"
	fields := parseFields(text)
	want(t, "Without", formatFields(Without(fields, "b")), "a: 1|range: r")
	want(t, "the list after Without", formatFields(fields), text)
	want(t, "Drop", formatFields(Drop(parseFields(text), "b")), "a: 1|range: r")
	want(t, "Set", formatFields(Set(parseFields(text), "b", "3")), "a: 1|range: r|b: 3")
	want(t, "DropConditions", formatFields(DropConditions(parseFields(text+"|if-range: x|if-match: x|iffy: x"))), "b: 2|a: 1|b: 1|iffy: x")
	want(t, "AppendJoined", string(AppendJoined([]byte("x="), fields, "b")), "x=2, 1, ")
	want(t, "AppendJoined without the header", string(AppendJoined([]byte("x="), fields, "c")), "x=")
	want(t, "Get", fmt.Sprint(Get(fields, "b")), "2true")
	Sort(fields)
	want(t, "Sort", formatFields(fields), "a: 1|b: 2|b: 1|range: r")
	want(t, "Trailers", formatFields(Trailers(&http.Response{Trailer: http.Header{"B": {"2", "1"}, "A": {"1"}, "Unsent": nil}})), "a: 1|b: 2|b: 1")
}

func TestCookiesComeFromAllCookieHeaders(t *testing.T) {
	var got []string
	for name, value := range Cookies(parseFields("other: x=1|cookie: a=1; flag;\tb =2=3;|cookie: c=; stop=1; never=1")) {
		if got = append(got, name+":"+value); name == "stop" {
			break
		}
	}
	want(t, "cookies", strings.Join(got, " "), "a:1 b:2=3 c: stop:1")
}

func TestClassesOfStatusesMethodsAndHeaders(t *testing.T) {
	for status := 100; status < 600; status++ {
		want(t, fmt.Sprint(status, " has no body"), HasNoBody(status), slices.Contains([]int{204, 304}, status))
		want(t, fmt.Sprint(status, " is a server error"), IsServerError(status), slices.Contains([]int{500, 502, 503, 504}, status))
	}
	for method, unsafe := range map[string]bool{"GET": false, "HEAD": false, "OPTIONS": false, "TRACE": false, "POST": true, "PURGE": true, "get": true} {
		want(t, method+" is unsafe", IsUnsafe(method), unsafe)
	}
	for name, is := range map[string]bool{"cache-control": true, "cdn-cache-control": true, "surrogate-control": true, "cache-status": false} {
		want(t, name+" has cache directives", IsCacheControl(name), is)
	}
	want(t, "TE is hop-by-hop", IsHopByHop("te"), true)
	want(t, "Authorization is hop-by-hop", IsHopByHop("authorization"), false)
	want(t, "an event stream", IsEventStream(parseFields("content-type: text/event-stream; charset=utf-8")), true)
	want(t, "a request for one", IsEventStream(parseFields("accept: text/event-stream")), false)
}

func TestConnectionCannotHideWhatEdgeDependsOn(t *testing.T) {
	r := Request{Route: &route.Route{ForwardAuthHeaders: []string{"remote-user"}},
		Fields: parseFields("other: x-c|connection: X-A ,\tcache-control|connection: remote-user, x-b|x-a: 1|x-b: 1|x-c: 1|cache-control: no-store|remote-user: ann")}
	r.DropConnectionFields()
	want(t, "headers", formatFields(Drop(r.Fields, "connection")), "other: x-c|x-c: 1|cache-control: no-store|remote-user: ann")
	for value, plain := range map[string]bool{"Keep-Alive": true, "close": true, "keep-alive, Upgrade": true, "close, cookie": false, "": false} {
		want(t, "Connection: "+value+" is plain", IsPlainConnection(value), plain)
	}
}

func TestConnectionCannotHideWhatAConditionSaw(t *testing.T) {
	const sent = "connection: X-Key, Cookie, X-Other|x-key: secret|cookie: a=1; session=2|x-other: 1"
	const public, login = ", access: {public: true}}]", ", to: /login}]"
	for settings, kept := range map[string]string{
		"rules: [{when: {headers: [X-Key]}" + public:                     "x-key: secret",
		"rules: [{when: {headers: ['X-K*=sec*']}" + public:               "x-key: secret",
		"rules: [{when: {not: {headers: [X-Key]}}" + public:              "x-key: secret",
		"rules: [{when: {cookies: [session]}" + public:                   "cookie: a=1; session=2",
		"redirects: [{when: {not: {cookies: [session]}}" + login:         "cookie: a=1; session=2",
		"rules: [{when: {headers: [X-Key=other], cookies: [b]}" + public: "",
		"redirects: [{path: /old" + login:                                "",
		// This rule applies, so the request has a combined route.
		"rules: [{when: {not: {headers: [X-Other]}}, cache: {bypass: true}}]": "x-other: 1",
	} {
		r := requestWith(t, settings)
		r.Fields = parseFields(sent)
		r.DropConnectionFields()
		want(t, settings, formatFields(Drop(r.Fields, "connection")), kept)
	}
}
