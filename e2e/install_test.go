package e2e

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestInstallBelowAPrefix(t *testing.T) {
	root := t.TempDir()
	mustRun(t, "../tools/install.sh", filepath.Join(binDir, "edge"), "/opt/mine", root)
	prefix := filepath.Join(root, "opt/mine")
	if outside := mustRun(t, "find", root, "-type", "f", "!", "-path", prefix+"/*"); outside != "" {
		t.Errorf("outside the prefix:\n%s", outside)
	}
	wantAll(t, readText(t, prefix+"/lib/systemd/system/edge.service"), "--config /opt/mine/etc/edge/edge.yaml")

	// edge init replaces the installed configuration, unless it was edited.
	file := prefix + "/etc/edge/edge.yaml"
	args, installed := []string{"init", "--shape", "cluster", "--dir", filepath.Dir(file)}, readText(t, file)
	writeFile(t, file, installed+"# mine\n")
	if _, _, code := run(t, prefix+"/bin/edge", args...); code == 0 || !strings.HasSuffix(readText(t, file), "# mine\n") {
		t.Error("edge init replaced an edited configuration")
	}
	writeFile(t, file, installed)
	mustRun(t, prefix+"/bin/edge", args...)
	wantAll(t, readText(t, file), "secret_file")
}
