package route

import (
	"net/netip"
	"testing"
)

func TestMayPurgeCoversHostsRoutesAndRules(t *testing.T) {
	from := func(network string) Policy { return Policy{Origin: "o", PurgeFrom: []string{network}} }
	table, err := NewTable([]Host{
		{Names: []string{"a.test"}, Policy: from("192.0.2.0/30")},
		{
			Names: []string{"b.test"}, Origin: "o",
			Routes: []Path{{Path: "/news/*", Policy: from("192.0.2.10")}},
			Rules:  []Rule{{When: When{Conditions: Conditions{Methods: []string{"GET"}}}, Policy: from("2001:db8::/32")}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	for client, want := range map[string]bool{"192.0.2.1": true, "192.0.2.10": true, "2001:db8::1": true, "192.0.2.4": false} {
		if got := table.MayPurge(netip.MustParseAddr(client)); got != want {
			t.Errorf("%s may purge: %v, want %v", client, got, want)
		}
	}
}
