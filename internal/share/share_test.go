package share

import (
	"fmt"
	"maps"
	"net/netip"
	"testing"
)

type holder = Holder[string]

// fill lets the holders take turns until all are refused.
func fill(l *Ledger[string], limit int, holders ...holder) {
	for before := -1; before < l.Used(); {
		before = l.Used()
		for _, h := range holders {
			if l.Check(h, 1, limit) == Allowed {
				l.Take(h, 1)
			}
		}
	}
}

func TestRule(t *testing.T) {
	for _, test := range []struct {
		name        string
		holders     []holder
		limit, used int
		refusal     Verdict
	}{
		{"one client", []holder{{Client: 1}}, 900, 800, OverShare},
		{"one group", []holder{{Group: "a"}}, 900, 800, GroupOverShare},
		{"one client in a group", []holder{{1, "a"}}, 900, 720, OverShare},
		{"two clients", []holder{{Client: 1}, {Client: 2}}, 1700, 1600, OverShare},
		{"two groups", []holder{{Group: "a"}, {Group: "b"}}, 1700, 1600, GroupOverShare},
		{"nobody is counted", []holder{{}}, 900, 900, Full},
		{"the smallest divided limit", []holder{{1, "a"}}, LimitMin, 26, OverShare},
		{"a smaller limit", []holder{{1, "a"}}, LimitMin - 1, LimitMin - 1, Full},
		{"a limit raised for one group", []holder{{Group: "a"}}, LimitFor(1024), 1024, GroupOverShare},
	} {
		var l Ledger[string]
		fill(&l, test.limit, test.holders...)
		refusal := l.Check(test.holders[0], 1, test.limit)
		if l.Used() != test.used || refusal != test.refusal {
			t.Errorf("%s: got %d of %d and verdict %d, want %d and %d", test.name, l.Used(), test.limit, refusal, test.used, test.refusal)
		}
	}
}

func TestOneClientLeavesRoomInItsGroup(t *testing.T) {
	for limit := LimitMin; limit < 500; limit++ {
		var l Ledger[string]
		fill(&l, limit, holder{1, "a"})
		if l.Check(holder{2, "a"}, 1, limit) != Allowed {
			t.Errorf("one client holds %d of %d, want room for another in its group", l.Used(), limit)
		}
		fill(&l, limit, holder{Group: "a"})
		if l.Check(holder{2, "b"}, 1, limit) != Allowed {
			t.Errorf("one group holds %d of %d, want room for another group", l.Used(), limit)
		}
	}
}

func TestLargeAmountIsCheckedLikeItsLastUnit(t *testing.T) {
	var l Ledger[string]
	l.Take(holder{Group: "a"}, 700)
	for amount, want := range map[int]Verdict{100: Allowed, 101: GroupOverShare, 200: GroupOverShare, 201: Full} {
		if got := l.Check(holder{Group: "a"}, amount, 900); got != want {
			t.Errorf("%d beside 700 of 900: got verdict %d, want %d", amount, got, want)
		}
	}
}

func TestGroupThatGetsOnlyTheRestIsNotBlamed(t *testing.T) {
	var l Ledger[string]
	greedy, busy := holder{Group: "greedy"}, holder{Group: "busy"}
	fill(&l, 900, greedy)
	fill(&l, 900, busy)
	var s Stats
	for _, h := range []holder{greedy, busy} {
		s.CountRefusal(l.Check(h, 1, 900), h.Group)
	}
	s.CountRefusal(Full, "greedy")
	blamed := s.RefusedByOrigin()
	if s.Refused.Load() != 2 || !maps.Equal(blamed, map[string]uint64{"greedy": 1}) {
		t.Errorf("got %d refusals and the origins %v, want 2 and only the greedy one", s.Refused.Load(), blamed)
	}
}

func TestHoldersShowAWrongRelease(t *testing.T) {
	l := Ledger[string]{Stats: new(Stats)}
	want := func(after string, holders int64) {
		t.Helper()
		if got := l.Stats.Holders(); got != holders {
			t.Errorf("after %s: got %d holders, want %d", after, got, holders)
		}
	}
	l.Take(holder{1, "a"}, 2)
	l.Take(holder{2, "a"}, 1)
	want("two clients of one group", 3)
	l.Release(holder{1, "a"}, 2)
	l.Release(holder{2, "a"}, 1)
	want("their releases", 0)
	l.Take(holder{1, "a"}, 1)
	l.Release(holder{1, "b"}, 1)
	want("a release for another group", 2)
}

func TestNamedOriginsAreLimited(t *testing.T) {
	var s Stats
	for i := range 2 * originsMax {
		s.CountRefusal(GroupOverShare, fmt.Sprint(i))
	}
	s.CountRefusal(GroupOverShare, "0")
	named := s.RefusedByOrigin()
	if len(named) != originsMax || named["0"] != 2 {
		t.Errorf("got %d origins and %d refusals of the first, want %d and 2", len(named), named["0"], originsMax)
	}
}

func TestClientHash(t *testing.T) {
	for _, test := range []struct {
		a, b string
		same bool
	}{
		{"192.0.2.1", "192.0.2.2", false},
		{"192.0.2.1", "::ffff:192.0.2.1", true},
		{"2001:db8::1", "2001:db8::2", true},
		{"2001:db8::1", "2001:db8:0:1::1", false},
	} {
		same := ClientHash(netip.MustParseAddr(test.a)) == ClientHash(netip.MustParseAddr(test.b))
		if same != test.same {
			t.Errorf("%s and %s are one client: got %v, want %v", test.a, test.b, same, test.same)
		}
	}
}
