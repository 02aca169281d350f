package rules

import (
	"go/ast"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	markdownLink    = regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	markdownHeading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fencedCode      = regexp.MustCompile("(?ms)^```.*?^```$")
	notInAnchors    = regexp.MustCompile(`[^\pL\pN_ -]`)
)

// Every link points to an existing file and heading. The test checks the subset of the documents that
// tools/documents.sh copies into the .deb, the .rpm and the tarball.
func TestLinks(t *testing.T) {
	t.Chdir(moduleRoot)
	root := t.TempDir()
	if out, err := exec.Command("tools/documents.sh", root).CombinedOutput(); err != nil {
		t.Fatalf("tools/documents.sh: %v\n%s", err, out)
	}
	for _, page := range pagesIn(t, root) {
		for _, link := range markdownLink.FindAllStringSubmatch(prose(t, page), -1) {
			target, anchor := page, link[2]
			if link[1] != "" {
				target = filepath.Join(filepath.Dir(page), link[1])
			}
			name := strings.TrimPrefix(page, root+"/")
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %s does not exist, or tools/documents.sh does not copy it", name, link[1])
			} else if anchor != "" && !anchors(t, target)[anchor] {
				t.Errorf("%s: there is no heading for %s#%s", name, link[1], anchor)
			}
		}
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	t.Chdir(moduleRoot)
	const index = "docs/README.md"
	text := prose(t, index)
	for _, page := range pagesIn(t, "docs") {
		if page != index && !strings.Contains(text, "("+strings.TrimPrefix(page, "docs/")+")") {
			t.Errorf("%s does not list %s, want a row for every page", index, page)
		}
	}
}

// One table maps releases to commits. Elsewhere a release has its number, which shows the order.
func TestPagesNameReleasesByNumber(t *testing.T) {
	t.Chdir(moduleRoot)
	rows := regexp.MustCompile("(?m)^\\| ([0-9.]+) \\| `([0-9a-f]{7})").FindAllStringSubmatch(prose(t, "docs/changelog.md"), -1)
	if len(rows) < 4 {
		t.Fatalf("the table of releases has %d commits, want at least 4", len(rows))
	}
	for _, page := range append(pagesIn(t, "docs"), "README.md", "SECURITY.md") {
		text := prose(t, page)
		for _, row := range rows {
			if strings.Contains(strings.Replace(text, row[0], "", 1), row[2]) {
				t.Errorf("%s names the commit %s, want the release number %s", page, row[2], row[1])
			}
		}
	}
}

// Readers search for standard terms, so each must be in a heading or name a glossary entry.
func TestStandardTermsCanBeFound(t *testing.T) {
	t.Chdir(moduleRoot)
	titles := regexp.MustCompile(`(?m)^\| [^|]+`).FindAllString(prose(t, "docs/reference/glossary.md"), -1)
	for _, page := range pagesIn(t, "docs") {
		titles = append(titles, markdownHeading.FindAllString(prose(t, page), -1)...)
	}
	for _, term := range []string{"CA", "PoP", "Brotli", "cache tag", "circuit breaker", "origin shield",
		"self-signed", "hotlink", "CORS", "rate limit", "health check"} {
		if !regexp.MustCompile(`(?i)\b` + term + `s?\b`).MatchString(strings.Join(titles, "\n")) {
			t.Errorf("no heading or glossary entry has %q", term)
		}
	}
}

// The guides describe tasks. Exact rules belong in docs/reference, and the history of releases in git.
func TestGuidesStayShort(t *testing.T) {
	t.Chdir(moduleRoot)
	hash, digit := regexp.MustCompile(`\b[0-9a-f]{7}\b`), regexp.MustCompile(`[0-9][a-f]|[a-f][0-9]`)
	history := regexp.MustCompile(`(?i)\b(earlier|older|previous)\s+releases?\b`)
	for _, page := range pagesIn(t, "docs/guides") {
		if filepath.Base(page) == "upgrade.md" {
			continue
		}
		for _, word := range hash.FindAllString(prose(t, page), -1) {
			if digit.MatchString(word) {
				t.Errorf("%s names the commit %s: move that to docs/guides/upgrade.md", page, word)
			}
		}
		for line := range strings.Lines(prose(t, page)) {
			// not-cached.md quotes what edge prints, with a link to the upgrade guide.
			if history.MatchString(line) && !strings.Contains(line, "(upgrade.md") {
				t.Errorf("%s remarks on another release: move that to docs/guides/upgrade.md\n%s", page, line)
			}
		}
	}
}

// ARCHITECTURE.md is a map. Details belong in docs/internals.
func TestArchitectureStaysShort(t *testing.T) {
	t.Chdir(moduleRoot)
	const wordsMax = 2200
	text, err := os.ReadFile("ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	if words := len(strings.Fields(string(text))); words > wordsMax {
		t.Errorf("ARCHITECTURE.md has %d words, more than %d: move details to docs/internals", words, wordsMax)
	}
}

// Every Go file and test that a page names exists. A page may omit the leading directories of a file.
func TestPagesNameRealFilesAndTests(t *testing.T) {
	t.Chdir(moduleRoot)
	known := map[string]bool{
		// Files of quic-go.
		"internal/congestion/interface.go": true, "internal/ackhandler/sent_packet_handler.go": true,
	}
	eachFile(t, func(s sourceFile) {
		for name, more := s.path, true; more; _, name, more = strings.Cut(name, "/") {
			known[name] = true
		}
		for _, decl := range s.file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && s.test {
				known[f.Name.Name] = true
			}
		}
	})
	names := regexp.MustCompile(`\b\w[\w/]*\.go\b|\b(Test|Benchmark|Fuzz)[A-Z]\w+`)
	for _, page := range append(pagesIn(t, "docs"), "README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "server/h1/strict.md") {
		for _, name := range names.FindAllString(prose(t, page), -1) {
			if !known[name] {
				t.Errorf("%s names %s, which does not exist", page, name)
			}
		}
	}
}

// pagesIn returns the Markdown files below a directory.
func pagesIn(t *testing.T, dir string) []string {
	t.Helper()
	var pages []string
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil || len(pages) == 0 {
		t.Fatalf("%d pages in %s: %v", len(pages), dir, err)
	}
	return pages
}

// prose returns a page without its fenced code.
func prose(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	return fencedCode.ReplaceAllString(string(text), "")
}

// anchors returns the fragments that GitHub derives from a page's headings.
func anchors(t *testing.T, page string) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	for _, heading := range markdownHeading.FindAllStringSubmatch(prose(t, page), -1) {
		found[strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(heading[1]), ""), " ", "-")] = true
	}
	return found
}
