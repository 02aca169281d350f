package policy

import (
	"slices"
	"testing"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestRestrictionsCarryOver(t *testing.T) {
	type field = message.Field
	final := []field{{"cache-control", "public, max-age=60"}, {"cdn-cache-control", "max-age=600"}}
	for _, c := range []struct {
		discarded field
		want      []field
	}{
		{field{"cache-control", "no-cache"}, final},
		{field{"vary", "Accept-Encoding"}, final},
		{field{"vary", "Accept-Encoding, Cookie"}, append(slices.Clone(final), field{"vary", "cookie"})},
		{field{"cache-control", `max-age=0, Private="x"`}, []field{{"cache-control", "private, max-age=60"}, {"cdn-cache-control", "private, max-age=600"}}},
		{field{"surrogate-control", "no-store"}, []field{{"cache-control", "no-store, max-age=60"}, {"cdn-cache-control", "no-store, max-age=600"}}},
	} {
		h := DiscardedResponses{route: &route.Route{Targets: []string{"surrogate-control"}}}
		h.Add(404, []field{c.discarded}, true, time.Now())
		if got := h.ApplyTo(slices.Clone(final)); !slices.Equal(got, c.want) {
			t.Errorf("after %v: got %v, want %v", c.discarded, got, c.want)
		}
	}
}
