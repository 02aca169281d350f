package policy

import (
	"strings"
	"testing"
	"time"

	"edgecdn/request/message"
)

// A targeted header yields a TTL within the limits. If it is invalid, Cache-Control applies.
func FuzzEffectiveControl(f *testing.F) {
	f.Add("max-age=60, no-store=?0", "max-age=30+60;edge, content=\"ESI/1.0\"")
	f.Add("max-age=60, &", `content="a, no-store"`)
	f.Fuzz(func(t *testing.T, cdn, surrogate string) {
		for _, fields := range [][]message.Field{
			{{"cdn-cache-control", cdn}, {"cache-control", "private"}},
			{{message.SurrogateControl, surrogate}, {"cache-control", "private"}},
		} {
			c, targeted := effectiveDirectives(fields, []string{message.SurrogateControl, "cdn-cache-control"})
			if !targeted && !c.private {
				t.Errorf("%q hides Cache-Control", fields)
			}
			for _, d := range []time.Duration{c.maxAge, c.sMaxAge, c.staleIfError, c.staleWhileRevalidate} {
				if d != directiveAbsent && (d < 0 || d > deltaSecondsMax*time.Second) {
					t.Errorf("%q gives %v", fields, d)
				}
			}
		}
	})
}

// VaryNames returns sorted, distinct, lower-case names.
func FuzzVaryNames(f *testing.F) {
	f.Add("Accept, accept-encoding,, *")
	f.Fuzz(func(t *testing.T, value string) {
		names, ok := VaryNames([]message.Field{{"vary", value}, {"vary", "z"}})
		for i, name := range names {
			if name != strings.ToLower(name) || name == "" || name == "*" || i > 0 && names[i-1] >= name {
				t.Errorf("%q gives %q", value, names)
			}
		}
		if ok == (names == nil) {
			t.Errorf("%q gives %q, %v", value, names, ok)
		}
	})
}

// Only valid dates are parsed, and the resulting TTL is within the limits.
func FuzzLifetime(f *testing.F) {
	f.Add("Fri, 31 Dec 9999 23:59:59 GMT", "Sat, 01 Jan 2000 00:00:00 GMT", "10, 5", "Mon, 01 Jan 0001 00:00:00 GMT")
	f.Add("0", "", "99999999999999999999", "")
	f.Fuzz(func(t *testing.T, expires, date, age, modified string) {
		at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		p := Received{Code: 200, requestTime: at, responseTime: at.Add(time.Second), Fields: []message.Field{
			{"age", age}, {"date", date}, {"expires", expires}, {"last-modified", modified}}, directives: parseDirectives(nil, "")}
		own, _ := p.explicitLifetime()
		guess := p.heuristicLifetime()
		if old := p.initialAge(); own < 0 || own > deltaSecondsMax*time.Second || guess < 0 || guess > heuristicMax || old < 0 || old > (deltaSecondsMax+1)*time.Second {
			t.Errorf("lifetime %v, guess %v, age %v", own, guess, old)
		}
		if stored := (&Response{ageZeroAt: at.UnixNano(), freshUntil: at.UnixNano() + int64(own)}); own > 0 && stored.Usable(at.UnixNano()) != UseFresh {
			t.Error("a lifetime overflows")
		}
	})
}
