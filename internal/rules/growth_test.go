package rules

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Each limit is the size of release 0.14 plus 1 %. Raise one only in a commit of its own, which gives the reason.
const (
	programLinesMax = 178_660
	manualWordsMax  = 133_400
)

// The program is all Go files that are not tests.
func TestProgramDoesNotGrow(t *testing.T) {
	t.Chdir(moduleRoot)
	lines := 0
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if slices.Contains([]string{".git", "bin", "data", "dist", "bench/out"}, path) && entry.IsDir() {
			return filepath.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		lines += bytes.Count(text, []byte("\n"))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	checkSize(t, "the program's lines", lines, programLinesMax)
}

func TestManualDoesNotGrow(t *testing.T) {
	t.Chdir(moduleRoot)
	words := 0
	for _, page := range append(pagesIn(t, "docs"), "README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		words += len(bytes.Fields(text))
	}
	checkSize(t, "the manual's words", words, manualWordsMax)
}

func checkSize(t *testing.T, what string, size, limit int) {
	t.Helper()
	t.Logf("%s: %d", what, size)
	if size > limit {
		t.Errorf("%s are %d, more than %d: delete something, or raise the limit in a commit of its own", what, size, limit)
	}
}
