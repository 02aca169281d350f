package reason

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func readManual(t *testing.T, page string) string {
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEveryReasonIsDocumented(t *testing.T) {
	guide, reference := readManual(t, "guides/not-cached.md"), readManual(t, "reference/http.md")
	documented := map[string]bool{}
	rowWithFix := regexp.MustCompile("(?m)^\\| ([^|]+) \\| `([a-z-]+)` \\| [^|]+ \\|$")
	for _, cells := range rowWithFix.FindAllStringSubmatch(guide, -1) {
		text, token := cells[1], cells[2]
		documented[token] = true
		if want := Parse(token).Text(); text != want {
			t.Errorf("%s: not-cached.md has %q, want %q", token, text, want)
		}
	}
	for token, row := range table {
		if row.text != "" && !documented[token] {
			t.Errorf("want a row for %s in not-cached.md", token)
		}
		if row.text == "" && !strings.Contains(reference, "`"+token+"`") {
			t.Errorf("want %s in http.md", token)
		}
	}
}

func TestParse(t *testing.T) {
	for token, want := range map[string]Reason{
		"":         None,
		"fallback": Fallback,
		"future":   {token: "future", mark: RenewedMark, withdrawal: MayWithdraw},
	} {
		if got := Parse(token); got != want {
			t.Errorf("%q gives %#v, want %#v", token, got, want)
		}
	}
}
