package policy

import (
	"strings"
	"testing"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestDocumentOfEarlierReleaseLosesItsLongGuess(t *testing.T) {
	for flags, want := range map[uint8]time.Duration{flagHeuristic: documentHeuristicMax, 0: heuristicMax} {
		old := Response{status: 200, flags: flags | flagAnonymous, freshUntil: int64(heuristicMax), fields: pack([]message.Field{{"content-type", "text/html"}})}
		p, err := Decode(old.Encode())
		if err != nil {
			t.Fatal(err)
		}
		guestsOnly := p.audience == withoutCredentials
		if guessed := flags != 0; p.FreshFor(0) != want || guestsOnly != guessed {
			t.Errorf("fresh for %v, only for guests: %t; want %v, %t", p.FreshFor(0), guestsOnly, want, guessed)
		}
	}
}

func TestStaleWindowsAreExplained(t *testing.T) {
	for _, c := range []struct {
		cacheControl     string
		configured, want time.Duration
		why              string
	}{
		{"max-age=4", time.Hour, time.Hour, ""},
		{"s-maxage=4, stale-if-error=60", time.Hour, time.Minute, ""},
		{"max-age=1, s-maxage=4", time.Hour, 0, "s-maxage"},
		{"max-age=4, must-revalidate", time.Hour, 0, "must-revalidate"},
		{"max-age=4, no-cache", time.Hour, 0, "no-cache"},
		{"max-age=4, stale-if-error=0", time.Hour, 0, "stale-if-error=0"},
		{"max-age=0", time.Hour, 0, "above zero"},
		{"max-age=4", 0, 0, "cache.stale_if_error"},
	} {
		rt, now := &route.Route{StaleIfError: c.configured}, time.Unix(1e9, 0)
		received := Receive(rt, 200, []message.Field{{"cache-control", c.cacheControl}}, now, now)
		if _, got, why := received.Response(rt).StaleWindows(rt); got != c.want || !strings.Contains(why, c.why) || (why == "") != (c.why == "") {
			t.Errorf("%s: %v, %q; want %v, %q", c.cacheControl, got, why, c.want, c.why)
		}
	}
}
