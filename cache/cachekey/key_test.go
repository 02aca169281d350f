package cachekey

import (
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// An invalidation that counts toward the wrong host could be lost.
func TestHostOfAKey(t *testing.T) {
	for _, host := range []string{"a.test", "a.test:8443", "[2001:db8::1]:8080"} {
		for _, name := range []string{"a.test", "*.test", "*"} {
			for _, keyHasHost := range []bool{true, false} {
				rt := &route.Route{Host: name}
				rt.Key.Host = &keyHasHost
				rt.Key.Headers = []string{"referer"}
				r := &message.Request{Scheme: "https", Host: host, Target: "/go?to=http://b.test/", Route: rt}
				key := string(Append(nil, r))
				if got, want := HostOf(key), Host(r); got != want {
					t.Errorf("the host of %q is %q, want %q", key, got, want)
				}
			}
		}
	}
}

// PreferredValue returns "" or a listed value that the header contains in some form.
func FuzzFirstListed(f *testing.F) {
	f.Add("en-GB;q=0.9, de;q=0")
	f.Fuzz(func(t *testing.T, value string) {
		got := PreferredValue([]message.Field{{"accept-language", value}}, "accept-language", []string{"de", "en-US"})
		low := strings.ToLower(value)
		if got != "" && got != "de" && got != "en-US" || got == "de" && !strings.Contains(low, "de") || got == "en-US" && !strings.Contains(low, "en") {
			t.Errorf("%q gives %q", value, got)
		}
	})
}

// appendValues joins a header's trimmed lines with commas and changes nothing else.
func FuzzAppendValues(f *testing.F) {
	f.Add("a, b", "c", true)
	f.Add("a,=b", "", false)
	f.Fuzz(func(t *testing.T, one, two string, second bool) {
		if strings.ContainsAny(one+two, "\n") {
			return // header values contain no line breaks
		}
		fields := []message.Field{{"x", one}}
		if second {
			fields = append(fields, message.Field{"x", two})
		}
		trim := func(s string) string { return strings.Trim(s, " \t") }
		want := trim(one)
		if second {
			want += ", " + trim(two)
		}
		if got := string(appendValues(nil, fields, "x")); got != "="+want {
			t.Errorf("%q: %q", fields, got)
		}
	})
}
