package proxy

import (
	"strings"
	"testing"
)

// No value can escape its quotes in Forwarded.
func FuzzQuoteForwarded(f *testing.F) {
	f.Add(`a.test:8443`)
	f.Fuzz(func(t *testing.T, s string) {
		got := quoteForwarded(s)
		unescaped := strings.NewReplacer(`\\`, `\`, `\"`, `"`, `"`, "|", `\`, "!").Replace(got) // marks bare quotes and backslashes
		if strings.HasPrefix(got, `"`) && unescaped != "|"+s+"|" {
			t.Errorf("%q is %q", s, quoteForwarded(s))
		}
	})
}
