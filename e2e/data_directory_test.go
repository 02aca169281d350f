package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// singleNodeClusterConfig returns the configuration of the only node of a cluster.
func singleNodeClusterConfig(t *testing.T, replace ...string) string {
	return restartConfigFor(countingOrigin(t), replace...) +
		fmt.Sprintf("node: a\ncluster: {listen: %q, secrets: [0123456789abcdef], preset: local}\n", freeAddress(t))
}

// Each fault is applied to all dispensable files at once. The cache, the purge log and the
// published sites have their own tests.
func TestDispensableFilesNeverStopANode(t *testing.T) {
	t.Parallel()
	rewrite := func(change func([]byte) []byte) func(string) error {
		return func(file string) error { return os.WriteFile(file, change(must(os.ReadFile(file))), 0o600) }
	}
	faults := map[string]func(file string) error{
		"missing": os.Remove,
		"empty":   rewrite(func([]byte) []byte { return nil }),
		"zeroed":  rewrite(func(b []byte) []byte { return make([]byte, len(b)) }),
		"garbled": rewrite(func(b []byte) []byte { return append(b[:len(b)/2], bytes.Repeat([]byte{0xf3}, 9)...) }),
		"unreadable": func(file string) error {
			if strings.HasSuffix(file, "/admin.token") || strings.HasSuffix(file, "/edge.lock") {
				return nil // replacing them could lock out operators, or admit a second node
			}
			os.Remove(file)
			return os.Symlink(filepath.Base(file), file) // a symlink loop
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, _ := startRestartable(t, singleNodeClusterConfig(t))
			edge(t, "nodes", "out", "a", "--data", n.dataDir)
			n.fetch(t, "/page")
			n.signal(t, syscall.SIGTERM)
			n.wait(t)
			for _, file := range []string{"warm", "invalidations", "admin.addr", "cluster/peers.json", "certs/ca/a.example.pem"} {
				if path := filepath.Join(n.dataDir, file); !exists(path) {
					noError(t, os.MkdirAll(filepath.Dir(path), 0o700))
					writeFile(t, path, "")
				}
			}
			var damaged []string
			noError(t, fs.WalkDir(os.DirFS(n.dataDir), ".", func(file string, entry fs.DirEntry, err error) error {
				if slices.Contains([]string{"cache", "purge", "publish"}, file) {
					return fs.SkipDir
				}
				if err != nil || entry.IsDir() {
					return err
				}
				damaged = append(damaged, file)
				return fault(filepath.Join(n.dataDir, file))
			}))
			wantAll(t, strings.Join(damaged, " "), "admin.token", "audit.log", "cluster/boot", "cluster/facts", "hostkeys.json", "tls/development-ca.key")
			n.start(t)
			t.Cleanup(n.killAll)
			n.restart(t)
			n.fetch(t, "/page")
			if !n.purge(t, `{"all": true}`) {
				t.Error("a purge failed")
			}
		})
	}
}

// With fsGroup, the kubelet gives the group access to all files on a volume whenever it starts a pod.
func TestDataDirectoryOpenedToTheGroup(t *testing.T) {
	t.Parallel()
	n, _ := startRestartable(t, singleNodeClusterConfig(t))
	token := readText(t, filepath.Join(n.dataDir, "admin.token"))
	stored, _ := n.fetch(t, "/page")
	n.signal(t, syscall.SIGTERM)
	n.wait(t)
	mustRun(t, "sh", "-ec", `chmod -R ug+rwX "$0"; find "$0" -type d -exec chmod g+s {} +`, n.dataDir)
	n.start(t)
	t.Cleanup(n.killAll)
	if got := readText(t, filepath.Join(n.dataDir, "admin.token")); got != token {
		t.Error("the token was replaced")
	}
	if got, _ := n.fetch(t, "/page"); got != stored {
		t.Errorf("got the origin's response %d, want the stored response %d", got, stored)
	}
	n.restart(t)
	edge(t, "purge", "--all", "--data", n.dataDir)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// exhaustFreeSpace fills the file system of dir with a ballast file, and returns that file's path.
func exhaustFreeSpace(t *testing.T, dir string) string {
	ballast := must(os.OpenFile(filepath.Join(dir, "ballast"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600))
	defer ballast.Close()
	for block := make([]byte, 4096); ; {
		if _, err := ballast.Write(block); err != nil {
			return ballast.Name()
		}
	}
}

func TestRestartOnAFullDisk(t *testing.T) {
	full(t)
	t.Parallel()
	disk := mountSmallDisk(t, 4)
	n, dir := newNode(t), t.TempDir()
	n.dataDir = filepath.Join(disk, "data")
	file, config := filepath.Join(dir, "edge.yaml"), n.expandPlaceholders(singleNodeClusterConfig(t, "{data}/cache", filepath.Join(dir, "cache"),
		"hosts: [", "hosts: [{names: [www.example.com], origin: published}, "))
	writeFile(t, file, config)
	n.args = []string{"serve", "--config", file}
	n.start(t)
	t.Cleanup(n.killAll)
	n.publish(t, 0, siteDir(t, "index.html", "home"))
	restartWith := func(config string) {
		t.Helper()
		writeFile(t, file, config)
		n.restart(t)
		n.wantPages(t, "/", "200 home")
		awaitMetric(t, n, 0, "edge_purge_fenced")
	}
	var stored int
	eventually(t, "a response is on disk", func() bool {
		stored, _ = n.fetch(t, "/page?a=1")
		return metricSum(t, n, "edge_store_objects", `tier="disk"`) > 0
	})
	ballast := exhaustFreeSpace(t, disk)
	restartWith(config)
	if got, _ := n.fetch(t, "/page?a=1"); got != stored {
		t.Error("the restart lost the cache")
	}

	// The new cache key rules and the new development certificate cannot be saved. The hard link keeps
	// the old rules file from freeing its space.
	noError(t, os.Link(filepath.Join(n.dataDir, "hostkeys.json"), filepath.Join(disk, "link")))
	exhaustFreeSpace(t, disk)
	changed := strings.NewReplacer("origin: web,", "origin: web, cache: {key: {query: {deny: [a]}}},", "[www.example.com]", "[www.example.com, new.example]")
	restartWith(changed.Replace(config))
	n.awaitOutput(t, "cannot save the cache key rules", "cannot read or save the development certificate")
	noError(t, os.Remove(ballast))
	edge(t, "purge", "--data", n.dataDir, "http://"+n.http+"/page?a=1") // the current key rules map this to /page
	restartWith(config)
	if got, _ := n.fetch(t, "/page?a=1"); got == stored {
		t.Error("a response that was purged under unsaved key rules is back")
	}
}

// A full copy-on-write disk, or one that has become read-only, fails even overwrites of existing files.
func TestRestartOnUnwritableDisk(t *testing.T) {
	t.Parallel()
	n, _ := startRestartable(t, restartConfigFor(countingOrigin(t)))
	noError(t, unix.Prlimit(n.cmd.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{}, nil))
	_, stderr, _ := run(t, n.program, "restart", "--data", n.dataDir)
	wantAll(t, stderr, "(?s)unchanged.*data directory")
	n.fetch(t, "/page")
}

func TestFilesThatInvalidateTheCacheAreReported(t *testing.T) {
	t.Parallel()
	n := startEdge(t, startOrigin(t))
	const warning = "a damaged file has invalidated the cache"
	restart := func(damaged ...string) string {
		n.kill()
		for _, name := range damaged {
			writeFile(t, filepath.Join(n.dataDir, name), "garbage")
		}
		n.start(t)
		status, _, _ := run(t, n.program, "status", "--data", n.dataDir)
		return status
	}
	if status := restart(); strings.Contains(status, warning) {
		t.Errorf("without damage: %s", status)
	}
	wantAll(t, restart("hostkeys.json", "invalidations"), warning, "hostkeys.json and invalidations")
}
