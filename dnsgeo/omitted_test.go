package dnsgeo

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

func loseAddress(n *Node) { n.Unreachable = netip.AddrPortFrom(n.Addresses[0], 443) }

func TestOnlyNodesInAnswersCountTowardTheThird(t *testing.T) {
	for _, c := range []struct {
		name, pops string
		change     func([]Node) // the first node is unreachable
		want       string
	}{
		{"one of three", "fra iad nrt", func([]Node) {}, "fra"},
		{"two of four", "fra iad nrt syd", func(n []Node) { loseAddress(&n[1]) }, ""},
		{"another is out", "fra iad nrt", func(n []Node) { n[1].Excluded = ExcludedByOperator }, "iad"},
		{"another is cold", "fra iad nrt", func(n []Node) { n[1].Cold = true }, "iad"},
		{"another lags", "fra iad nrt", func(n []Node) { n[1].Lag = time.Minute }, "iad"},
		{"all are cold", "fra iad nrt", func(n []Node) { n[0].Cold, n[1].Cold, n[2].Cold = true, true, true }, "fra"},
		{"a cold one is lost too", "fra iad nrt syd", func(n []Node) {
			loseAddress(&n[1])
			n[1].Cold = true
		}, "fra iad"},
	} {
		nodes := nodesAt(c.pops)
		loseAddress(&nodes[0])
		c.change(nodes)
		r := newTestResponder(t, Config{Zones: zoneWithDynamicNames(Dynamic{Name: "www"})}, &nodes)
		if got := strings.Join(slices.Sorted(maps.Keys(r.Omitted())), " "); got != c.want {
			t.Errorf("%s: it omits %q, want %q", c.name, got, c.want)
		}
	}
}

func TestUnreachableNodeLeavesAndReturns(t *testing.T) {
	const fra, iad = "192.0.2.1", "192.0.2.2"
	onlyFRA := []string{"fra"}
	reason := Reason{"node fra", "not in answers: this name server cannot reach its public address 192.0.2.1:443"}
	for _, c := range []struct {
		name Dynamic
		want string
	}{
		{Dynamic{Name: "every-pop"}, iad},
		{Dynamic{Name: "one-pop", Sites: onlyFRA}, fra},
		{Dynamic{Name: "last", Sites: onlyFRA, WhenDown: "last"}, fra},
		{Dynamic{Name: "nodata", Sites: onlyFRA, WhenDown: "nodata"}, ""},
	} {
		nodes := nodesAt("fra iad nrt")
		places := Places{Map: writeTempFile(t, "198.51.100.0/24 fra\n")}
		r := newTestResponder(t, Config{Zones: zoneWithDynamicNames(c.name), Places: places}, &nodes)
		wantAnswer := func(want string, wantReasons int) {
			t.Helper()
			r.refreshFleet(time.Now())
			got, err := r.Locate("198.51.100.1", "")
			if err != nil {
				t.Fatal(err)
			}
			reasons := slices.DeleteFunc(slices.Clone(got.Reasons), func(other Reason) bool {
				return other.Subject != reason.Subject || !strings.HasPrefix(other.Text, reason.Text)
			})
			if strings.Join(got.Addresses, " ") != want || len(reasons) != wantReasons {
				t.Errorf("%s: got %v because of %q, want %q and %d times %q",
					c.name.Name, got.Addresses, got.Reasons, want, wantReasons, reason)
			}
		}
		loseAddress(&nodes[0])
		wantAnswer(c.want, 1)
		nodes[0].Unreachable = netip.AddrPort{}
		wantAnswer(fra, 0)
	}
}

func TestEmptyNames(t *testing.T) {
	const out, shield = ExcludedByOperator, ExcludedByOperator + " (weight 0)"
	noAddress := []EmptyName{{Name: "www.cdn.example"}}
	otherAddress := []EmptyName{{Name: "www.cdn.example", HasAddress: true}}
	for _, c := range []struct {
		name     string
		dynamic  Dynamic
		fra, iad string // Node.Excluded
		want     []EmptyName
	}{
		{name: "all serve"},
		{name: "one is out", fra: out},
		{name: "the last one drains", fra: out, iad: ExcludedDraining},
		{name: "all are out", fra: out, iad: out, want: noAddress},
		{name: "its only PoP is out", dynamic: Dynamic{Sites: []string{"fra"}}, fra: out, want: noAddress},
		{name: "its only PoP has left", dynamic: Dynamic{Sites: []string{"nrt"}}, want: noAddress},
		{name: "only a shield is left", fra: out, iad: shield, want: otherAddress},
		{
			name: "a fallback", dynamic: Dynamic{WhenDown: "fallback", Fallback: []string{"203.0.113.1"}},
			fra: out, iad: out, want: otherAddress,
		},
	} {
		nodes := nodesAt("fra iad")
		nodes[0].Excluded = c.fra
		nodes[1].Excluded = c.iad
		c.dynamic.Name = "www"
		r := newTestResponder(t, Config{Zones: zoneWithDynamicNames(c.dynamic)}, &nodes)
		if got := r.EmptyNames(); got != nil {
			t.Errorf("%s: got %v while the responder waits for its peers, want none", c.name, got)
		}
		r.answering.Store(true)
		if got := r.EmptyNames(); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
