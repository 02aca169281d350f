package view

import (
	"net/netip"
	"net/url"
	"testing"
)

func TestTailFiltersByClient(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, b, _ *testNode) {
		for _, client := range []string{"192.0.2.1", "::ffff:192.0.2.2", "2001:db8::1", "fe80::1%eth0"} {
			r := request(Fetched, "/")
			r.Client = netip.MustParseAddr(client)
			b.recordRequests(1, r)
		}
		for client, want := range map[string]int{"": 4, " 192.0.2.2 ": 1, "::ffff:192.0.2.1": 1, "192.0.2.9/24": 2, "2001:DB8::/48": 1, "fe80::1": 1, "192.0.2.3": 0} {
			filter, err := ParseFilter(url.Values{"client": {client}}.Get)
			checkEqual(t, "error for "+client, err, nil)
			tail, _ := a.Tail(filter, "", 20, 0)
			checkEqual(t, "requests of "+client, len(tail.Poll(t.Context()).Requests), want)
		}
		if _, err := ParseFilter(url.Values{"client": {"192.0.2"}}.Get); err == nil {
			t.Error("an incomplete address is accepted, want an error")
		}
	})
}
