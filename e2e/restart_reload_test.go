package e2e

import (
	"strings"
	"syscall"
	"testing"
)

// The file watcher, or a SIGHUP, may begin a reload while a restart is in progress.
func TestReloadDuringRestartIsSkipped(t *testing.T) {
	t.Parallel()
	for _, trigger := range []string{"watcher", "SIGHUP"} {
		t.Run(trigger, func(t *testing.T) {
			t.Parallel()
			n, file := startRestartable(t, restartConfigFor(countingOrigin(t)))
			next := restartAndPauseAt(t, n, "checking")
			if trigger == "SIGHUP" {
				n.signal(t, syscall.SIGHUP)
			} else {
				writeFile(t, file, readText(t, file)+"# changed\n")
			}
			eventually(t, "the reload waits for the restart", func() bool {
				return strings.Contains(n.adminPage(t, "/debug/pprof/goroutine?debug=1"), "applyUnlessReplaced")
			})
			noError(t, syscall.Kill(next, syscall.SIGCONT))
			eventually(t, "the old process exits", func() bool { return len(n.runningPIDs()) == 1 })
			if n.awaitOutput(t, "reload skipped"); strings.Contains(n.output.String(), `"ERROR"`) {
				t.Error("an error was logged")
			}
		})
	}
}
