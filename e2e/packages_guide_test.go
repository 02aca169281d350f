package e2e

// The guide to package repositories, with real apt and dnf. Both keep their settings, keys and state in a temporary
// directory.

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// packageRepository is the guide's directory repo, with a signing key and a node that serves it.
type packageRepository struct {
	t         *testing.T
	dir       string // contains repo, the key and the client's state
	node      *node
	published bool
}

// forEachRepository runs a test with a pulled and a published repository.
func forEachRepository(t *testing.T, test func(*packageRepository)) {
	for name, words := range map[string]string{"pulled": "origin: repository", "published": "origin: published"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &packageRepository{t: t, published: name == "published"}
			r.dir = must(os.MkdirTemp("", "repo")) // short enough for the sockets of gpg-agent
			t.Cleanup(func() { os.RemoveAll(r.dir) })
			origin := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(r.dir, "repo"))))
			t.Cleanup(origin.Close)
			local := strings.NewReplacer("http://127.0.0.1:9000", origin.URL, ".com]", ".com, 127.0.0.1]")
			r.node, _ = startConfigured(t, publishedConfig+local.Replace(yamlFromGuide(t, "packages.md", words)))
			t.Cleanup(func() { r.run("gpgconf --kill all") })
			r.run(`mkdir -p repo/apt repo/rpm; mkdir -m 700 gnupg
				gpg --batch --passphrase '' --quick-generate-key repository@example.com ed25519 sign
				gpg --armor --export > example.asc`)
			test(r)
		})
	}
}

// localise points the guide's text at the node and the key.
func (r *packageRepository) localise(text string) string {
	return strings.NewReplacer("https://packages.example.com", "http://"+r.node.http,
		"--prefix packages.example.com", "--prefix "+r.node.http,
		"/etc/apt/keyrings", r.dir, "/etc/pki/rpm-gpg", r.dir).Replace(text)
}

// run runs a script in the repository's directory, and returns its output. The script must succeed.
func (r *packageRepository) run(script string) string {
	r.t.Helper()
	cmd := exec.Command("sh", "-ec", r.localise(script))
	cmd.Dir = r.dir
	cmd.Env = []string{"PATH=" + binDir + ":" + os.Getenv("PATH"), "HOME=" + r.dir, "EDGE_DATA=" + r.node.dataDir,
		"GNUPGHOME=" + filepath.Join(r.dir, "gnupg"), "APT_CONFIG=" + filepath.Join(r.dir, "apt.conf")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// writeClientSettings writes the guide's text block that begins with words to a file.
func (r *packageRepository) writeClientSettings(name, words string) {
	_, rest, found := strings.Cut(readText(r.t, "../docs/guides/packages.md"), "```text\n"+words)
	if !found {
		r.t.Fatalf("the guide has no block that begins with %q", words)
	}
	rest, _, _ = strings.Cut(rest, "```")
	writeFile(r.t, filepath.Join(r.dir, name), r.localise(words+rest))
}

// release makes the files available. At an origin, new ones get this age, from which edge guesses their TTL.
// It then lets a second pass: a node revalidates at most once a second, and apt does so by a date in whole seconds.
func (r *packageRepository) release(age time.Duration) {
	if r.published {
		r.run(readManual(r.t).take(r.t, "packages.md", "edge publish"))
	} else {
		r.ageNewFiles(age)
	}
	released := time.Now()
	eventually(r.t, "a second has passed", func() bool { return time.Since(released) > 1100*time.Millisecond })
}

func (r *packageRepository) ageNewFiles(age time.Duration) {
	now := time.Now()
	noError(r.t, filepath.WalkDir(filepath.Join(r.dir, "repo"), func(name string, entry fs.DirEntry, err error) error {
		if err != nil || now.Sub(must(entry.Info()).ModTime()) > time.Hour {
			return err
		}
		return os.Chtimes(name, now, now.Add(-age))
	}))
}

// releaseAges are the ages of three releases. Each gets a guessed TTL of hours.
var releaseAges = [...]time.Duration{72 * time.Hour, 48 * time.Hour, 24 * time.Hour}

func TestPackageGuideWithApt(t *testing.T) {
	for _, program := range []string{"apt-get", "apt-ftparchive", "dpkg-deb", "gpg", "gpg-agent"} {
		requireProgram(t, program)
	}
	t.Parallel()
	forEachRepository(t, func(r *packageRepository) {
		r.writeClientSettings("sources.list", "deb ")
		writeFile(r.t, filepath.Join(r.dir, "apt.conf"), fmt.Sprintf(`Dir::Etc %[1]q; Dir::State %[1]q; Dir::Cache %[1]q;
			Dir::Log %[1]q; Dir::State::status "/dev/null"; APT::Sandbox::User "root";
			Acquire::http::Proxy "DIRECT";`, r.dir))
		r.run("mkdir -p lists/partial; mkdir -m 755 tool tool/DEBIAN")
		for i, version := range []string{"1.0", "1.0+b1", "1.0+b1", "1.0+b1"} { // the last two replace a file
			file := "tool_" + version + "_all.deb"
			writeFile(r.t, filepath.Join(r.dir, "tool/DEBIAN/control"), fmt.Sprintf(
				"Package: tool\nVersion: %s\nArchitecture: all\nMaintainer: Example\nDescription: build %d\n",
				version, i))
			r.run("dpkg-deb -Zgzip --build tool repo/apt/" + file)
			r.run(readManual(r.t).take(r.t, "packages.md", "apt-ftparchive"))
			r.release(releaseAges[min(i, 2)])
			if i == 2 && !r.published {
				r.run(readManual(r.t).take(r.t, "packages.md", "edge purge --wait https"))
			}
			if i == 3 && !r.published {
				r.run(readManual(r.t).take(r.t, "packages.md", "edge purge --wait --prefix"))
			}
			r.run(fmt.Sprintf(`rm -f tool_*.deb
				apt-get update -o APT::Update::Error-Mode=any
				apt-get download tool
				cmp %[1]s repo/apt/%[1]s`, file))
		}
	})
}

func TestPackageGuideWithDnf(t *testing.T) {
	requirePrograms(t, "dnf", "createrepo_c", "rpmbuild", "gpg", "gpg-agent")
	forEachRepository(t, func(r *packageRepository) {
		r.writeClientSettings("example.repo", "[example]")
		writeFile(r.t, filepath.Join(r.dir, "dnf.conf"), "[main]\nplugins=0\n")
		for i, version := range []string{"1.0", "1.0^git+1", "1.0^git+1"} { // the last one replaces a file
			file := "tool-" + version + "-1.noarch.rpm"
			writeFile(r.t, filepath.Join(r.dir, "tool.spec"), fmt.Sprintf(
				"Name: tool\nVersion: %s\nRelease: 1\nSummary: build %d\nLicense: MIT\nBuildArch: noarch\n"+
					"%%description\n%%files\n", version, i))
			r.run("rpmbuild -bb tool.spec; mv rpmbuild/RPMS/noarch/* repo/rpm")
			r.run(readManual(r.t).take(r.t, "packages.md", "createrepo_c"))
			r.release(releaseAges[i])
			if i == 2 && !r.published {
				r.run("edge purge --wait https://packages.example.com/rpm/" + file)
			}
			r.run(fmt.Sprintf(`rm -rf downloads root/var/cache/dnf/*/packages
				dnf -y -c "$PWD/dnf.conf" --setopt reposdir="$PWD" --installroot "$PWD/root" --releasever 1 \
					--refresh install --downloadonly --downloaddir "$PWD/downloads" tool
				cmp downloads/%[1]s repo/rpm/%[1]s`, file))
		}
	})
}
