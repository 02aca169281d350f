package e2e

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A patch replaces the only occurrence of a text in a file of Go's standard library.
type patch struct{ file, old, new string }

// buildPatched builds edge with a patched standard library, and returns its path.
func buildPatched(t *testing.T, patches []patch, flags ...string) string {
	t.Helper()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	noError(t, err)
	dir := t.TempDir()
	// A downloaded Go is in the module cache, whose paths an overlay cannot name.
	linkedRoot := filepath.Join(dir, "go")
	noError(t, os.Symlink(strings.TrimSpace(string(root)), linkedRoot))
	t.Setenv("GOROOT", linkedRoot)
	copies := map[string]string{}
	for _, p := range patches {
		original := filepath.Join(linkedRoot, "src", p.file)
		text, err := os.ReadFile(cmp.Or(copies[original], original))
		noError(t, err)
		if strings.Count(string(text), p.old) != 1 {
			t.Fatalf("%s is not as this test knows it: look for %q", original, p.old)
		}
		copies[original] = filepath.Join(dir, strings.ReplaceAll(p.file, "/", "-"))
		writeFile(t, copies[original], strings.Replace(string(text), p.old, p.new, 1))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": copies})
	noError(t, err)
	overlayFile := filepath.Join(dir, "overlay.json")
	writeFile(t, overlayFile, string(overlay))
	program := filepath.Join(dir, "edge")
	if out, err := build("edge", program, append(flags, "-overlay", overlayFile)...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}
