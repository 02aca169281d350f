package policy_test

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// arrival is when the responses of these tests arrive.
var arrival = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)

func after(seconds float64) int64 { return arrival.UnixNano() + int64(seconds*1e9) }

// header parses "name: value|name: value". The name cc stands for Cache-Control, and a value such as @-5
// for the date 5 seconds before arrival.
func header(text string) (fields []message.Field) {
	for line := range strings.FieldsFuncSeq(text, func(c rune) bool { return c == '|' }) {
		name, value, _ := strings.Cut(line, ": ")
		if name == "cc" {
			name = "cache-control"
		}
		if offset, ok := strings.CutPrefix(value, "@"); ok {
			seconds, _ := strconv.Atoi(offset)
			value = arrival.Add(time.Duration(seconds) * time.Second).Format(http.TimeFormat)
		}
		fields = append(fields, message.Field{name, value})
	}
	return fields
}

func routeWith(p route.Policy) *route.Route {
	p.Origin = "o"
	table, err := route.NewTable([]route.Host{{Names: []string{"a.test", "b.test"}, Policy: p}})
	if err != nil {
		panic(err)
	}
	rt, err := table.Match("a.test", "/")
	if err != nil {
		panic(err)
	}
	return rt
}

func ruled(rule route.Freshness) *route.Route {
	return routeWith(route.Policy{Cache: route.Cache{Freshness: []route.Freshness{rule}}})
}

var (
	plain      = &route.Route{Targets: []string{"edge-cache-control", "surrogate-control", "cdn-cache-control"}}
	defaultTTL = ruled(route.Freshness{Lifetime: 30 * time.Second})
	forcedTTL  = ruled(route.Freshness{Lifetime: 30 * time.Second, Force: true})
	withStale  = &route.Route{StaleWhileRevalidate: 10 * time.Second, StaleIfError: 20 * time.Second}
)

func request(rt *route.Route, text string) *message.Request {
	return &message.Request{Method: "GET", Host: "a.test", Target: "/", Route: rt, Fields: header(text)}
}

func conditions(text string) *policy.Conditions { return new(policy.ParseConditions(header(text))) }

// received returns the response to a request without cookies.
func received(rt *route.Route, status int, text string) *policy.Received {
	p := policy.Receive(rt, status, header(text), arrival, arrival)
	p.Anonymous = true
	return &p
}

func stored(text string) *policy.Response { return received(plain, 200, text).Response(plain) }

func check[T comparable](t *testing.T, got, want T, format string, args ...any) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", fmt.Sprintf(format, args...), got, want)
	}
}

func checkHeader(t *testing.T, got []message.Field, want string, input any) {
	t.Helper()
	if !slices.Equal(got, header(want)) {
		t.Errorf("%v: got %q, want %q", input, got, header(want))
	}
}

// names returns a list of n distinct names.
func names(n int) string {
	list := make([]string, n)
	for i := range list {
		list[i] = strconv.Itoa(i)
	}
	return strings.Join(list, ",")
}
