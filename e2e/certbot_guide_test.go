package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The guide's deploy hook copies the files behind certbot's links, and lets only a group read the key.
func TestDocumentedCertbotHook(t *testing.T) {
	t.Parallel()
	archive, etc := t.TempDir(), t.TempDir()
	lineage := filepath.Join(t.TempDir(), "www.example.com")
	if err := os.Mkdir(lineage, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"fullchain.pem", "privkey.pem"} {
		writeFile(t, filepath.Join(archive, name), name)
		if err := os.Symlink(filepath.Join(archive, name), filepath.Join(lineage, name)); err != nil {
			t.Fatal(err)
		}
	}
	hook := readManual(t).take(t, "tls.md", "RENEWED_LINEAGE")
	hook = strings.NewReplacer("/etc/edge", etc, "-g edge", `-g "$(id -g)"`).Replace(hook)
	mustRun(t, "env", "RENEWED_LINEAGE="+lineage, "sh", "-ec", hook)

	for _, want := range []struct {
		name, text string
		mode       os.FileMode
	}{{"www.example.com.pem", "fullchain.pem", 0o644}, {"www.example.com.key", "privkey.pem", 0o640}} {
		file := filepath.Join(etc, want.name)
		mode := must(os.Lstat(file)).Mode()
		text := readText(t, file)
		if mode != want.mode || text != want.text {
			t.Errorf("%s has the mode %v and the text %q, want %v and %q", want.name, mode, text, want.mode, want.text)
		}
	}
}
