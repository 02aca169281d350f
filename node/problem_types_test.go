package node

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"edgecdn/admin/view"
)

func TestProblemsAreDocumented(t *testing.T) {
	const path, heading = "../docs/reference/problems.md", "## Codes\n\n"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	introduction, _, _ := strings.Cut(string(page), heading)
	want := introduction + heading + "| Code | Level | Text | Remedy |\n|---|---|---|---|\n"
	for _, p := range view.ProblemTypes() {
		want += fmt.Sprintf("| `%s` | %s | %s | %s |\n", p.Code, p.Level, p.Title, asSentence(p.Remedy))
	}
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(want, string(page)); diff != "" {
		t.Errorf("run go test ./node -run TestProblemsAreDocumented -update (-want +got):\n%s", diff)
	}
}

func asSentence(text string) string {
	if !strings.HasPrefix(text, "edge ") {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return strings.TrimSuffix(text, ".") + "."
}

func TestProblemsHaveDistinctCodesAndTitles(t *testing.T) {
	wellFormed := regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)+$`)
	seen := map[string]bool{}
	for _, p := range view.ProblemTypes() {
		if !wellFormed.MatchString(p.Code) || seen[p.Code] || seen[p.Title] {
			t.Errorf("%q, %q: the code is malformed, or another problem has the same code or title", p.Code, p.Title)
		}
		seen[p.Code] = true
		seen[p.Title] = true
	}
}

// Stored histories have only titles. The file never changes: if a title does, set FormerTitle.
func TestTitlesOfRelease012KeepTheirCodes(t *testing.T) {
	list, err := os.ReadFile("testdata/problem-titles-0.12.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		wantCode, title, _ := strings.Cut(strings.TrimSpace(line), "\t")
		var wantSubjects []string
		for _, subject := range []string{"web", "[2001:db8::1]:80"}[:strings.Count(title, "NAME")] {
			title = strings.Replace(title, "NAME", subject, 1)
			wantSubjects = append(wantSubjects, subject)
		}
		code, subjects := view.Recognize(title)
		if code != wantCode || !cmp.Equal(subjects, wantSubjects) {
			t.Errorf("%q is %s %q, want %s %q", title, code, subjects, wantCode, wantSubjects)
		}
	}
}

func TestRefusedReloadCountsFurtherErrors(t *testing.T) {
	for text, want := range map[string]string{
		"a": "a", "a\n": "a", "a\nb\nc": "a (and 2 more)", "a\nb\nand 7 more": "a (and 8 more)",
	} {
		if got := firstError(text); got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}
