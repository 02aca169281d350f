package server

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/cache"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// Rate-limited and denied requests are refused before the cache lookup.
func TestAccessComesBeforeLookup(t *testing.T) {
	var lookups atomic.Int64
	e := start(t, setup{
		lookup: func(*message.Request) (cache.Hit, bool) { lookups.Add(1); return cache.Hit{}, false },
		hosts: []route.Host{{Names: []string{"*"}, Origin: "o", Routes: []route.Path{
			{Path: "/denied", Access: route.Access{Deny: []string{"127.0.0.0/8"}}},
			{Path: "/h1", Policy: rateLimited(2)}, {Path: "/h1-over-TLS", Policy: rateLimited(2)}, {Path: "/h2", Policy: rateLimited(2)}, {Path: "/h3", Policy: rateLimited(2)},
		}}},
	})
	e.forEachProtocol(t, func(t *testing.T, c *client) {
		path := "/" + strings.ReplaceAll(c.name, " ", "-")
		for range 2 {
			if resp, _ := c.get(t, path); resp.StatusCode != http.StatusOK {
				t.Fatal(resp.Status)
			}
		}
		before := lookups.Load()
		resp, body := c.get(t, path)
		if resp.StatusCode != http.StatusTooManyRequests || resp.Header.Get("Retry-After") != "1800" || !strings.Contains(body, "too many requests") {
			t.Errorf("%s, Retry-After %q, %q", resp.Status, resp.Header.Get("Retry-After"), body)
		}
		if resp, _ := c.get(t, "/denied"); resp.StatusCode != http.StatusForbidden {
			t.Error(resp.Status)
		}
		if lookups.Load() != before {
			t.Error("was looked up")
		}
	})
}

func rateLimited(requests int) route.Policy {
	return route.Policy{Access: route.Access{Rates: []route.Rate{{Requests: requests, Per: time.Hour}}}}
}

// On a dual-stack listener, IPv4 access lists match IPv4 clients.
func TestDualStack(t *testing.T) {
	e := start(t, setup{
		config: Config{HTTP: []string{"[::]:0"}, HTTPS: []string{"[::]:0"}},
		hosts:  []route.Host{{Names: []string{"*"}, Origin: "o", Access: route.Access{Deny: []string{"127.0.0.0/8"}}}},
	})
	http, https := e.httpAddr, e.httpsAddr
	for host, status := range map[string]int{"127.0.0.1": 403, "[::1]": 200} {
		e.httpAddr, e.httpsAddr = strings.Replace(http, "[::]", host, 1), strings.Replace(https, "[::]", host, 1)
		for _, c := range e.clients() {
			if resp, _ := c.get(t, "/"); resp.StatusCode != status {
				t.Errorf("%s from %s: %s, want %d", c.name, host, resp.Status, status)
			}
		}
	}
}
