package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// freeze blocks all writes to the file system until thaw is called, or the test ends.
func (d loopDevice) freeze(t *testing.T) (thaw func()) {
	t.Helper()
	if out, err := exec.Command("fsfreeze", "--freeze", d.dir).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: fsfreeze: %v: %s", err, out)
	}
	thaw = sync.OnceFunc(func() { mustRun(t, "fsfreeze", "--unfreeze", d.dir) })
	t.Cleanup(thaw)
	return thaw
}

// A command that waits for a frozen disk raises a problem, which ends with the wait.
func TestFrozenDataDirectoryIsReported(t *testing.T) {
	full(t)
	t.Parallel()
	disk := newLoopDevice(t)
	n := newNode(t)
	n.dataDir = filepath.Join(disk.dir, "data")
	file := filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, n.expandPlaceholders(`
server: {http: ["{http}"], https: ["{https}"]}
admin: {listen: "{admin}"}
data: "{data}"
store: {memory: {bytes: 16MiB}, disk: []}
hosts: [{names: [www.example.com], origin: published}]
`))
	n.args = []string{"serve", "--config", file}
	n.start(t)
	t.Cleanup(n.killAll)
	n.publish(t, 0, siteDir(t, "index.html", "first"))
	n.restart(t) // the new process loads the purge log in another way

	reported := func() bool { return strings.Contains(n.statusText(t), "the data directory's disk does not respond") }
	for _, args := range [][]string{
		n.publishArgs(siteDir(t, "index.html", "second")),
		{"purge", "--data", n.dataDir, "http://www.example.com/"},
		{"reload", "--data", n.dataDir},
		{"block", "--data", n.dataDir, "192.0.2.7", "--for", "1h"},
	} {
		thaw := disk.freeze(t)
		command := start(t, n.program, args...)
		eventually(t, "the waiting "+args[0]+" is reported", reported)
		thaw()
		eventually(t, "the command and the problem end", func() bool { return !command.running() && !reported() })
	}
	n.wantPages(t, "/", "200 second")
}
