package route

import "testing"

func TestRestrictionsHashTracksAccessSettings(t *testing.T) {
	office := Policy{Access: Access{Allow: []string{"192.0.2.0/24"}}}
	restrictions := func(h Host) string {
		h.Names, h.Origin = []string{"*.example.com"}, Published
		table, err := NewTable([]Host{h})
		if err != nil {
			t.Fatal(err)
		}
		return table.Restrictions("*.example.com")
	}
	if got := restrictions(Host{Routes: []Path{{Path: "/a/*", Access: Access{Deny: []string{"192.0.2.1"}}}}}); got != "" {
		t.Errorf("a public host has the restrictions %q", got)
	}
	if restrictions(Host{Policy: office}) != restrictions(Host{Policy: office, Routes: []Path{{Path: "/a/*"}}}) {
		t.Error("a route without access settings changes the restrictions")
	}
	seen := map[string]bool{"": true}
	for i, h := range []Host{
		{Policy: office},
		{Access: Access{Allow: []string{"192.0.2.0/25"}}},
		{Access: Access{Users: map[string]string{"a": "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}}},
		{Access: Access{Users: map[string]string{"b": "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}}},
		{Policy: office, Routes: []Path{{Path: "/a/*", Access: Access{Public: true}}}},
		{Routes: []Path{{Path: "/a/*", Policy: office}}},
		{Routes: []Path{{Path: "/b/*", Policy: office}}},
		{Rules: []Rule{{Policy: office}}},
		{ClientCA: "ca.pem"},
	} {
		if got := restrictions(h); seen[got] {
			t.Errorf("host %d has the restrictions of an earlier or a public one", i)
		} else {
			seen[got] = true
		}
	}
}
