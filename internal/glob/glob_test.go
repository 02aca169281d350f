package glob

import (
	"regexp"
	"strings"
	"testing"
)

func TestMatch(t *testing.T) {
	for _, test := range []struct {
		pattern string
		yes, no []string
	}{
		{"a", []string{"a"}, []string{"", "ab", "A"}},
		{"SESS*", []string{"SESS", "SESS4f"}, []string{"SES", "xSESS"}},
		{"*_id", []string{"_id", "a_id", "_id_id"}, []string{"id", "a_id2"}},
		{"a*b*a", []string{"aba", "abba", "axbxbxa"}, []string{"a", "ab", "aa", "abab"}},
		{"*", []string{"", "a"}, nil},
		{"a**b", []string{"ab", "axb"}, []string{"a", "b"}},
	} {
		for _, name := range test.yes {
			if !Match(test.pattern, name) {
				t.Errorf("%q does not match %q", test.pattern, name)
			}
		}
		for _, name := range test.no {
			if Match(test.pattern, name) {
				t.Errorf("%q matches %q", test.pattern, name)
			}
		}
	}
}

func FuzzPattern(f *testing.F) {
	f.Add("a*b*a", "abba")
	f.Add("*_id", "_id_id")
	f.Fuzz(func(t *testing.T, pattern, name string) {
		if len(pattern) > 100 || len(name) > 100 {
			return
		}
		re, err := regexp.Compile(`(?s)\A` + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + `\z`)
		if err != nil || strings.ToValidUTF8(name, "") != name {
			return // invalid UTF-8
		}
		if got := Match(pattern, name); got != re.MatchString(name) {
			t.Errorf("%q and %q: %v", pattern, name, got)
		}
	})
}
