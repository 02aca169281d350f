package purge

import (
	"slices"
	"strings"
	"testing"
)

func TestListsAsPeopleTypeThem(t *testing.T) {
	const f, g = "https://a.test/f.css", "https://www.a.test/g.css"
	for _, c := range []struct {
		kind Kind
		text string
		want []string // nil if a target is refused
	}{
		{URL, "a.test/f.css,www.a.test/g.css", []string{f + ",www.a.test/g.css", f, g}},
		{URL, "a.test/f.css; www.a.test/g.css", []string{f, g}},
		{URL, "a.test/f.css www.a.test/g.css", []string{f + "%20www.a.test/g.css", f, g}},
		{URL, f + " " + g + "\t" + f, []string{f, g, f}},
		{URL, "a.test/f.css,", []string{f + ",", f}},
		{URL, "a.test/my file.pdf", []string{"https://a.test/my%20file.pdf"}},
		{URL, "a.test/my file.pdf,200", []string{"https://a.test/my%20file.pdf,200", "https://a.test/my%20file.pdf"}},
		{URL, "a.test/w_1.5,q_0.8/i.jpg", []string{"https://a.test/w_1.5,q_0.8/i.jpg", "https://a.test/w_1.5"}},
		{URL, "a.test/f.css /g.css", nil},
		{URL, "a.test/f.css, g.css", nil},
		{URL, "a.test/f.css\t200", nil},
		{URL, "logo.svg", nil},
		{Prefix, "a.test/docs/Annual Reports/2026", []string{"a.test/docs/Annual%20Reports/2026"}},
		{Prefix, "a.test/docs/Smith, John/2026", nil},
		{Prefix, "a.test/css, a.test/js", []string{"a.test/css", "a.test/js"}},
		{Host, `a.test, "https://b.test/"`, []string{"a.test", "b.test"}},
		{Group, "t1, t2\n\nsummer sale", []string{"t1, t2", "t1", "t2", "summer sale"}},
	} {
		got := c.kind.ReadList(c.text)
		if slices.ContainsFunc(got, func(text string) bool { _, problem := c.kind.Parse(text); return problem != "" }) {
			got = nil
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s %q: got %q, want %q", c.kind, c.text, got, c.want)
		}
	}
}

func TestArgumentIsNotCutAtASpace(t *testing.T) {
	got := strings.Join(Prefix.Split("a.test/docs/Annual Reports/2026"), "|")
	if want := "a.test/docs/Annual%20Reports/2026"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
