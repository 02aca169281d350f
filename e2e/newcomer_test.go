package e2e

import (
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// TestNewcomer follows a new user's first steps: clone, `make`, `make run`, the suggested commands,
// Ctrl-C.
func TestNewcomer(t *testing.T) {
	full(t)
	requireProgram(t, "git")
	requireProgram(t, "make")
	clone := filepath.Join(t.TempDir(), "edge")
	if out, err := exec.Command("git", "clone", "-q", "--no-hardlinks", "..", clone).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: not in a git work tree: %v\n%s", err, out)
	}
	help, err := exec.Command("make", "-C", clone).CombinedOutput()
	for _, target := range []string{"build", "run", "quick", "test", "test-full", "test-release", "search", "bench", "clean"} {
		if err != nil || !regexp.MustCompile(`(?m)^ +make `+target+` +\S`).Match(help) {
			t.Errorf("make alone does not name %s: %v\n%s", target, err, help)
		}
	}

	n := newNode(t)
	origin := freeAddress(t)
	// The README's first example uses the same addresses and data directory.
	serveDirectory(t, n)
	n.signal(t, syscall.SIGTERM)
	n.wait(t)
	// EDGE_ADMIN may point to the user's real cluster, which must not receive the demo's purge.
	makeRun := []string{"make", "-C", clone, "run", "ORIGIN=" + origin, "HTTP=" + n.http, "HTTPS=" + n.https,
		"ADMIN=" + n.admin, "DATA=" + n.dataDir, "EDGE_ADMIN=" + freeAddress(t)}
	demo := startDemo(t, n, makeRun...)
	suggested := regexp.MustCompile(`(?m)^  (bin/edge .*)$`).FindAllStringSubmatch(demo.output.String(), -1)
	var printed []byte
	for _, line := range suggested {
		cmd := exec.Command("sh", "-c", line[1])
		cmd.Dir = clone
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", line[1], err, out)
		}
		printed = append(printed, out...)
	}
	wantAll(t, string(printed), `(?s)fra; fwd=uri-miss.*fra; hit`, "3 of 3 nodes alive")
	wantAll(t, n.adminPage(t, "/v1/nodes"), `"sin"`) // with the token that the demo's output mentions

	// The programs are built now, so the remaining runs skip make.
	again := append(append([]string{"env", "-C", clone}, makeRun[4:]...), "bin/demo")
	if out, err := exec.Command(again[0], again[1:]...).CombinedOutput(); err == nil || !strings.Contains(string(out), "already listens on "+origin) {
		t.Errorf("a run beside the first: %v\n%s", err, out)
	}
	interruptDemo(t, demo, origin, n.http, strings.Replace(n.http, ".1:", ".3:", 1))
	demo = startDemo(t, n, again...)
	edge(t, "get", "--data", n.dataDir, "https://"+n.https+"/") // as a browser would
	watchFailover(t, demo, n)
	interruptDemo(t, demo, origin, n.http)

	serveDirectory(t, n)
}

// watchFailover follows the demo's advice: it stops the shield, and then the origin.
func watchFailover(t *testing.T, demo *process, n *node) {
	t.Helper()
	kills := regexp.MustCompile(`(?m)^  (kill \d+) `).FindAllStringSubmatch(demo.output.String(), -1)
	if len(kills) != 2 {
		t.Fatalf("want two programs to stop in:\n%s", demo.output)
	}
	for i, program := range []string{"Node iad", "The origin"} {
		noError(t, exec.Command("sh", "-c", kills[i][1]).Run())
		demo.awaitOutput(t, program+" has ended")
		wantAll(t, edge(t, "get", "--data", n.dataDir, "http://"+n.http+"/robots.txt"), `200 OK`)
	}
}

// serveDirectory starts n without a configuration file, and requests a page.
func serveDirectory(t *testing.T, n *node) {
	t.Helper()
	public := t.TempDir()
	writeFile(t, filepath.Join(public, "index.html"), "hello\n")
	n.args = []string{"serve", "--origin", public, "--http", n.http, "--https", n.https, "--admin", n.admin, "--data", n.dataDir}
	n.start(t)
	wantAll(t, edge(t, "get", "--http3", "--data", n.dataDir, "https://"+n.https+"/"), `1\. 200 OK, HTTP/3\.0, 6 bytes`)
}

// startDemo starts `make run`, which must print what the README shows, except for TTLs and the settings of n.
func startDemo(t *testing.T, n *node, command ...string) *process {
	t.Helper()
	demo := startGroup(t, withoutIdlePriority(command)...)
	eventuallyWithin(t, 8*waitTimeout, "make run has built and is running", func() bool {
		if !demo.running() {
			t.Fatalf("make run ended: %v\n%s", demo.err, demo.output)
		}
		return strings.Contains(demo.output.String(), "Ctrl-C stops everything")
	})
	_, shown, _ := strings.Cut(readText(t, "../README.md"), "```text\n")
	shown, _, _ = strings.Cut(shown, "```")
	wantAll(t, shown, "detail=peer", "HTTP/3.0", "GeoDNS", "3 of 3", "Dashboard")
	shown = strings.NewReplacer("127.0.0.1:8081", n.admin, "data/", n.dataDir+"/").Replace(shown)
	pattern := strings.ReplaceAll(regexp.QuoteMeta(shown), "ttl=30", `ttl=-?\d+`)
	pattern = regexp.MustCompile(`PNG of \d+`).ReplaceAllLiteralString(pattern, `PNG of \d+`) // it depends on Go's version
	wantAll(t, demo.output.String(), pattern)
	return demo
}

// interruptDemo simulates Ctrl-C by sending SIGINT to the process group. Afterwards the addresses must
// be free.
func interruptDemo(t *testing.T, demo *process, addresses ...string) {
	t.Helper()
	if err := syscall.Kill(-demo.cmd.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	demo.wait(t)
	demo.awaitOutput(t, "Stopped.")
	for _, address := range addresses {
		if conn, err := net.Dial("tcp", address); err == nil {
			conn.Close()
			t.Errorf("something still listens on %s", address)
		}
	}
}

// startGroup starts a program as the leader of a new process group, as a shell does.
func startGroup(t *testing.T, args ...string) *process {
	t.Helper()
	p := &process{cmd: exec.Command(args[0], args[1:]...), output: &output{}, exited: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = p.output, p.output
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.exited)
	}()
	t.Cleanup(func() {
		syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
		<-p.exited
	})
	return p
}
