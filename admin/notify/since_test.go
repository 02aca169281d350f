package notify

import (
	"testing"
	"time"

	"edgecdn/admin/view"
)

func TestMessageSaysWhereAndSinceWhen(t *testing.T) {
	since := time.Date(2026, 3, 1, 13, 5, 0, 0, time.FixedZone("", 3600))
	for want, p := range map[string]view.Problem{
		"":                           {},
		"last seen 12:05:00 UTC":     {LastSeen: since},
		"on a":                       {Where: "on a"},
		"since 2026-03-01 12:05 UTC": {Since: since},

		"on a, since 2026-03-01 12:05 UTC": {Where: "on a", Since: since},
	} {
		if got := whereAndWhen(p, since.Add(time.Minute)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
