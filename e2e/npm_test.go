package e2e

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// requireNode skips the test unless Node.js 26 or later is installed, with npm.
func requireNode(t *testing.T) {
	t.Helper()
	var major int
	version, _ := exec.Command("node", "--version").Output()
	_, _ = fmt.Sscanf(string(version), "v%d", &major)
	_, err := exec.LookPath("npm")
	if major < 26 || err != nil {
		t.Skip("SKIPPED: Node.js 26 with npm is not installed; see https://nodejs.org/")
	}
}

// npmProject returns a temporary copy of testdata/npm/NAME with the packages of its
// package-lock.json installed. node_modules is a link into the user's cache directory,
// so each lock file is installed once.
func npmProject(t *testing.T, name string) string {
	t.Helper()
	requireNode(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("npm project %s: %v", name, err)
		}
	}
	source := filepath.Join("testdata", "npm", name)
	lock, err := os.ReadFile(filepath.Join(source, "package-lock.json"))
	check(err)
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = binDir
	}
	installed := filepath.Join(cache, "edge-e2e", fmt.Sprintf("npm-%s-%.8x", name, sha256.Sum256(lock)))
	if _, err := os.Stat(installed); err != nil {
		check(npmInstall(source, installed))
	}
	dir := t.TempDir()
	check(os.CopyFS(dir, os.DirFS(source)))
	check(os.Symlink(filepath.Join(installed, "node_modules"), filepath.Join(dir, "node_modules")))
	return dir
}

// npmInstall installs a project in a temporary directory and renames it, so a partial installation is
// never visible.
func npmInstall(source, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(to), "installing-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
		return err
	}
	cmd := exec.Command("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("npm ci: %w\n%s", err, out)
	}
	if err := os.Rename(dir, to); err != nil && !os.IsExist(err) { // another test may have installed it first
		return err
	}
	return nil
}
