package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// narrowRestriction leaves /admin/users open.
const narrowRestriction = `rules: [{when: {path: ["/admin*"]}, access: {allow: [192.0.2.7]}}]`

// A restart that cannot succeed reports the reason, and no request fails.
func TestFailedRestartChangesNothing(t *testing.T) {
	full(t)
	o, dir := startOrigin(t), t.TempDir()
	n, file := startRestartable(t, restartConfigFor(o))
	startSteadyClients(t, 200*time.Millisecond, httpClients(t, n))
	taken := must(net.Listen("tcp", freeAddress(t)))
	defer taken.Close()
	inUse, garbage, failures := taken.Addr().String(), filepath.Join(dir, "garbage"), 0.0
	noError(t, os.WriteFile(garbage, []byte("\x7fELF and no more"), 0o755))
	wantRefusal := func(reason string) {
		t.Helper()
		_, stderr, code := run(t, filepath.Join(binDir, "edge"), "restart", "--data", n.dataDir)
		if wantAll(t, stderr, "(?s)unchanged.*"+reason); code != 1 {
			t.Fatalf("exit code %d, want 1 and %s", code, reason)
		}
		failures++
		awaitMetric(t, n, failures, "edge_restart_failures_total")
		eventually(t, "only the old process runs", func() bool { return slices.Equal(n.runningPIDs(), []int{n.cmd.Process.Pid}) })
	}
	for program, reason := range map[string]string{garbage: "exec format", garbage + "-missing": "no such file", "/bin/false": "broken", "/bin/true": "exited"} {
		n.install(t, program)
		wantRefusal(reason)
	}
	n.install(t, filepath.Join(binDir, "edge"))
	for _, c := range []struct{ old, new, reason string }{
		{"hosts:", "no_such_key: 1\nhosts:", `edge\.yaml:10: .*no_such_key`},
		{"origin: web", "origin: web, " + narrowRestriction, `edge\.yaml:10: .*write "/admin\*\*"`},
		{`"{http}"`, `"{http}", "` + inUse + `"`, inUse + ".*in use"},
		{"{admin}", inUse, inUse + ".*in use"},
		{"hosts:", "node: a\ncluster: {listen: '" + inUse + "', secrets: [0123456789abcdef]}\nhosts:", inUse + ".*in use"},
		{"hosts:", "streams: {s: {listen: ['" + inUse + "'], endpoints: [{address: '127.0.0.1:9'}]}}\nhosts:", inUse + ".*in use"},
		{"hosts:", "dns: {listen: ['" + inUse + "'], zones: [{name: a.example, name_servers: [ns.example]}]}\nhosts:", inUse + ".*in use"},
		{`"{http}"`, `"fd:http"`, "no socket named.*systemctl restart"},
		{`format: "off"`, "path: " + garbage + "/log", "not a directory"},
		{"{data}/cache", garbage + "/cache", "not a directory"},
		{"  limits:", "  tls: {certificates: [{cert: " + garbage + ", key: " + garbage + "}]}\n  limits:", "garbage"},
		{`data: "{data}"`, "data: " + dir, "stop and start"},
	} {
		writeFile(t, file, n.expandPlaceholders(restartConfigFor(o, c.old, c.new)))
		wantRefusal(c.reason)
	}

	wantAll(t, edge(t, "status", "--data", n.dataDir), "a restart failed")

	halfWritten := must(os.Create(file))
	must(halfWritten.WriteString(n.expandPlaceholders(restartConfigFor(o))))
	wantRefusal("still being written")
	noError(t, halfWritten.Close())
	n.restart(t)

	if _, stderr, code := run(t, n.program, "restart", "--data", dir); code != 4 {
		t.Errorf("without a node: exit code %d, want 4: %s", code, stderr)
	}
}

func TestRestartAsPID1(t *testing.T) {
	if out, err := exec.Command("unshare", "--pid", "--fork", "true").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: no process namespaces here: %v: %s", err, out)
	}
	n := newNode(t)
	n.args = []string{"--pid", "--fork", "--kill-child", n.program, "serve", "--origin", "http://" + freeAddress(t), "--http", n.http, "--https", n.https, "--admin", n.admin, "--data", n.dataDir}
	n.program = "unshare"
	n.start(t)
	_, stderr, code := run(t, filepath.Join(binDir, "edge"), "restart", "--data", n.dataDir)
	if wantAll(t, stderr, "rolling update"); code != 1 || n.readyStatus() != 200 {
		t.Errorf("exit code %d, /readyz %d", code, n.readyStatus())
	}
}

// If either process is killed at any step of a restart, the node starts again with its cache and purges
// intact.
func TestKillDuringRestart(t *testing.T) {
	full(t)
	for _, step := range []string{"checking", "handing over", "released", "draining"} {
		for _, victim := range []string{"old", "new"} {
			t.Run(step+"/"+victim, func(t *testing.T) {
				n, _ := startRestartable(t, restartConfigFor(countingOrigin(t)))
				var kept, purged int
				eventually(t, "two responses are on disk", func() bool {
					kept, _ = n.fetch(t, "/kept")
					purged, _ = n.fetch(t, "/purged")
					return metricSum(t, n, "edge_store_objects", `tier="disk"`) == 2
				})
				n.signal(t, syscall.SIGTERM) // a clean stop syncs them; a kill may lose recent writes
				n.wait(t)
				n.start(t)
				t.Cleanup(n.killAll)
				edge(t, "purge", "--data", n.dataDir, "http://"+n.http+"/purged")
				pids := map[string]int{"old": n.cmd.Process.Pid, "new": restartAndPauseAt(t, n, step)}
				syscall.Kill(pids[victim], syscall.SIGKILL)
				for _, pid := range pids {
					syscall.Kill(pid, syscall.SIGCONT)
				}
				if step == "checking" && victim == "new" || step == "draining" && victim == "old" {
					n.fetch(t, "/kept") // the surviving process serves
					n.restart(t)
				}
				n.killAll()
				edge(t, "store", "verify", "--data", n.dataDir)
				n.start(t)
				t.Cleanup(n.killAll)
				if got, hit := n.fetch(t, "/kept"); got != kept || !hit {
					t.Errorf("got response %d, want %d from the cache", got, kept)
				}
				if got, _ := n.fetch(t, "/purged"); got == purged {
					t.Error("the purged response is back")
				}
			})
		}
	}
}

// restartAndPauseAt starts a restart and holds it at the given step. It returns the PID of the new
// process.
func restartAndPauseAt(t *testing.T, n *node, step string) (next int) {
	old := n.cmd.Process.Pid
	if step == "draining" {
		beginRequest(t, n, "GET", "/slow")
		return n.restart(t)
	}
	// This wrapper acts as the launcher, and stops the new process before it runs any of edge's code.
	wrapper := filepath.Join(t.TempDir(), "wrapper")
	mustRun(t, "sh", "-c", `printf '%s' "$1" >"$0" && chmod +x "$0"`, wrapper, fmt.Sprintf(`#!/bin/bash
if [ "$EDGE_HANDOVER" = launcher ]; then EDGE_HANDOVER=successor "$0" "$@" & echo "{\"pid\": $!}" >&3; exit; fi
kill -STOP $$
exec %s "$@"`, filepath.Join(binDir, "edge")))
	n.install(t, wrapper)
	defer n.install(t, filepath.Join(binDir, "edge"))
	n.signal(t, syscall.SIGUSR2)
	eventually(t, "the new process has stopped", func() bool {
		for _, next = range n.runningPIDs() {
			if status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", next)); strings.Contains(string(status), "(stopped)") {
				return true
			}
		}
		return false
	})
	if step == "checking" {
		return next
	}
	idle := must(net.Dial("tcp", n.admin)) // prolongs the handover by half a second
	defer idle.Close()
	noError(t, syscall.Kill(next, syscall.SIGCONT))
	n.awaitOutput(t, "restart: handing over")
	noError(t, syscall.Kill(next, syscall.SIGSTOP))
	if step == "released" {
		eventually(t, "the old process has released the data directory", func() bool {
			files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", old))
			return !slices.ContainsFunc(files, func(file string) bool {
				target, _ := os.Readlink(file)
				return strings.HasSuffix(target, "/edge.lock")
			})
		})
	}
	return next
}
