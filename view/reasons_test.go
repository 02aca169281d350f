package view

import (
	"os"
	"regexp"
	"testing"
)

func TestEveryReasonHasADocumentedFix(t *testing.T) {
	page, err := os.ReadFile("../docs/guides/not-cached.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| ([^|]+) \\| `([a-z-]+)` \\| [^|]+ \\|$").FindAllStringSubmatch(string(page), -1) {
		text, token := row[1], row[2]
		documented[token] = true
		if reasonByCause[token] != text {
			t.Errorf("%s: docs/guides/not-cached.md has %q, edge prints %q", token, text, reasonByCause[token])
		}
	}
	for token := range reasonByCause {
		if !documented[token] {
			t.Errorf("docs/guides/not-cached.md has no row for %s", token)
		}
	}
}
