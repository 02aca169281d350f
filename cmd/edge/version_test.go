package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func requirePrograms(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("SKIPPED: %s is not installed", name)
		}
	}
}

func TestMakefileVersion(t *testing.T) {
	requirePrograms(t, "make", "git")
	dir := t.TempDir()
	cmd := exec.Command("sh", "-ec", `cd ../..; cp --parents Makefile cmd/edge/version.go "$HOME"; cd
show() { make -s GO=true --eval 'show: ; @echo $(VERSION)' show; }
show
git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qm a; show
git tag v1.2.3; show`)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "GIT_CEILING_DIRECTORIES=" + filepath.Dir(dir)}
	want := "^" + release + "-dev\n" + release + "-g[0-9a-f]{7}\nv1.2.3\n$"
	if got, err := cmd.Output(); err != nil || !regexp.MustCompile(want).Match(got) {
		t.Errorf("versions without Git, without a tag and with one: %q, %v; want %q", got, err, want)
	}
}

func TestMakefileNamesTheGoThatItNeeds(t *testing.T) {
	requirePrograms(t, "make")
	const refusal = "edge needs Go 1.27 or later from https://go.dev/dl/, but "
	for version, want := range map[string]string{
		"go1.9":     refusal + "this is Go 1.9.",
		"go1.26.8":  refusal + "this is Go 1.26.8.",
		"":          refusal + "no Go is installed.",
		"go1.27.0":  "make build",
		"go1.100.1": "make build",
	} {
		// The stand-in for go prints the version, whatever its arguments are.
		out, err := exec.Command("make", "-C", "../..", "help", "GO=echo "+version+"; :").CombinedOutput()
		if !strings.Contains(string(out), want) || (err != nil) != strings.HasPrefix(want, refusal) {
			t.Errorf("with %q: got %q and %v, want %q", version, out, err, want)
		}
	}
}

// A package manager must see each later build as an upgrade, whatever its commit's hash.
func TestPackageVersionsGrow(t *testing.T) {
	requirePrograms(t, "bash", "dpkg")
	script, err := os.ReadFile("../../tools/package.sh")
	if err != nil {
		t.Fatal(err)
	}
	numbering := regexp.MustCompile(`(?ms)^stamp=.*?^esac$`).FindString(string(script))
	previous := "0~"
	for _, build := range []string{"07603a7d 9", "0.5-dev 0", "0.5-gfffffff 1", "0.5-g0000000 2", "0.5-g0000000-dirty 2",
		"v0.5 2", "0.5-1-gfffffff 3", "v0.5-2-g0000000 4", "v0.5.1 5", "0.9-gfffffff 6", "v0.9 6", "0.10-g0000000 7", "v0.10 7"} {
		out, err := exec.Command("bash", "-ec", `read version SOURCE_DATE_EPOCH <<<"$0";`+numbering+`; echo "$number"`, build).Output()
		number := strings.TrimSpace(string(out))
		if err != nil || exec.Command("dpkg", "--compare-versions", number, "gt", previous).Run() != nil {
			t.Errorf("version and time %s: package %q, %v; want one after %s", build, number, err, previous)
		}
		previous = number
	}
}
