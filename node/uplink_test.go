package node

import (
	"testing"
	"time"

	"edgecdn/internal/unit"
	"edgecdn/server/gate"
)

func TestUplinkProblems(t *testing.T) {
	now := time.Now()
	full := func(d time.Duration) gate.UplinkState {
		return gate.UplinkState{Stated: unit.Gbit, Delivered: 950_400_000, Load: 0.95, FullSince: now.Add(-d)}
	}
	for _, c := range []struct {
		state gate.UplinkState
		want  string
	}{
		{gate.UplinkState{}, ""},
		{gate.UplinkState{Stated: unit.Gbit, Delivered: unit.Gbit, Load: 0.01}, ""},
		{full(9 * time.Second), ""},
		{full(10 * time.Second), "the uplink is full: visitors get 950Mbit of 1Gbit; add nodes or bandwidth"},
		{gate.UplinkState{Stated: unit.Gbit, Disproved: true}, "server.limits.bandwidth is too low: the node has sent " +
			"far more than 1Gbit, so it ignores the key for an hour; state the uplink's rate"},
	} {
		got := ""
		for _, p := range uplinkProblems(c.state, now) {
			got += p.What + ": " + p.Detail
		}
		if got != c.want {
			t.Errorf("%+v gives %q, want %q", c.state, got, c.want)
		}
	}
}

func TestUplinkLoadIsShownOnlyWithTheKey(t *testing.T) {
	if load := uplinkLoad(gate.UplinkState{}); load != nil {
		t.Errorf("without the key, the load is %v, want none", *load)
	}
	if load := uplinkLoad(gate.UplinkState{Stated: unit.Gbit}); load == nil || *load != 0 {
		t.Error("an idle uplink has no load of 0, want one")
	}
}
