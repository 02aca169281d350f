package reason

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the rows of docs/guides/not-cached.md")

func readManual(t *testing.T, page string) string {
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The guide chooses the section and the order of the rows. Their words come from the table.
func TestEveryReasonIsDocumented(t *testing.T) {
	const page = "guides/not-cached.md"
	guide := readManual(t, page)
	reference := readManual(t, "reference/http-caching.md")
	documented := map[string]bool{}
	rowWithToken := regexp.MustCompile("(?m)^\\|[^|\n]*\\| `([a-z-]+)` \\|[^|\n]*\\|$")
	guide = rowWithToken.ReplaceAllStringFunc(guide, func(got string) string {
		token := rowWithToken.FindStringSubmatch(got)[1]
		documented[token] = true
		want := fmt.Sprintf("| %s | `%s` | %s |", table[token].text, token, table[token].remedy)
		if table[token].text == "" {
			t.Errorf("%s has a row for %s, want none without a text in table.go", page, token)
		} else if got != want && !*update {
			t.Errorf("%s has\n%s\nwant\n%s\nEdit table.go, and run this test with -update.", page, got, want)
		}
		return want
	})
	for token, row := range table {
		if row.text != "" && (!documented[token] || row.remedy == "") {
			t.Errorf("want a remedy for %s in table.go, and a row in %s", token, page)
		}
		if row.text == "" && !strings.Contains(reference, "`"+token+"`") {
			t.Errorf("want %s in http-caching.md", token)
		}
	}
	if *update && !t.Failed() {
		if err := os.WriteFile("../../docs/"+page, []byte(guide), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRemedyIsPlainText(t *testing.T) {
	const want = "Keep them within the limit (docs/reference/limits.md#the-cache)."
	if got := TooManyGroups.Remedy(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	markup := regexp.MustCompile("`|\\*\\*|\\]\\(")
	for token, row := range table {
		if got := row.reason.Remedy(); markup.MatchString(got) {
			t.Errorf("%s: got %q, want no Markdown", token, got)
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
