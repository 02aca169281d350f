package cache

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The documentation lists every detail value of Cache-Status.
func TestDetailsAreDocumented(t *testing.T) {
	var doc []byte
	for _, page := range []string{"reference/http.md", "guides/not-cached.md"} {
		text, err := os.ReadFile("../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		doc = append(doc, text...)
	}
	var sources []string
	for _, dir := range []string{".", "policy", "../proxy"} {
		files, _ := filepath.Glob(dir + "/*.go")
		sources = append(sources, files...)
	}
	detail := regexp.MustCompile(`(?:[.](?:pass|handToLeader|passIfAllowed)\(.*, |return false, |return "|(?:[Dd]etail: |detail|why) *:?=? *(?:false, )?|ok, why = false, )"([a-z]+(?:-[a-z]+)*)"`)
	found := 0
	for _, source := range sources {
		if strings.HasSuffix(source, "_test.go") {
			continue
		}
		code, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range detail.FindAllSubmatch(code, -1) {
			found++
			if !strings.Contains(string(doc), "`"+string(m[1])+"`") {
				t.Errorf("%s: detail %s is in neither http.md nor not-cached.md", source, m[1])
			}
		}
	}
	if found < 20 {
		t.Errorf("only %d details were found in the code", found)
	}
}
