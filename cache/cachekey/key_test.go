package cachekey

import (
	"strings"
	"testing"

	"edgecdn/message"
)

// The result is a listed value that the header contains in some form.
func FuzzFirstListed(f *testing.F) {
	f.Add("en-GB;q=0.9, de;q=0")
	f.Fuzz(func(t *testing.T, value string) {
		got := FirstListed([]message.Field{{"accept-language", value}}, "accept-language", []string{"de", "en-US"})
		low := strings.ToLower(value)
		if got != "" && got != "de" && got != "en-US" || got == "de" && !strings.Contains(low, "de") || got == "en-US" && !strings.Contains(low, "en") {
			t.Errorf("%q gives %q", value, got)
		}
	})
}

// Two lists of field lines have the same key only if they are the same list.
func FuzzAppendValues(f *testing.F) {
	f.Add("a, b", "c", true)
	f.Add("a,=b", "", false)
	f.Fuzz(func(t *testing.T, one, two string, second bool) {
		if strings.ContainsAny(one+two, "\n") {
			return // no field value has one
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
