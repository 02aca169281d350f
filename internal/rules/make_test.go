package rules

import (
	"os/exec"
	"strings"
	"testing"
)

// Scripts and habits may still use these targets.
func TestOtherMakeTargetsWorkWithoutBeingListed(t *testing.T) {
	t.Chdir(moduleRoot)
	help, err := exec.Command("make", "help").Output()
	if err != nil {
		t.Skipf("SKIPPED: make does not run: %v", err)
	}
	for _, target := range []string{
		"soak", "fuzz", "simulate", "test-kubernetes", "unit", "race", "e2e",
		"bench-release", "bench-short", "bench-hitratio", "bench-store",
	} {
		if strings.Contains(string(help), "make "+target+" ") {
			t.Errorf("make help lists %s, want it omitted", target)
		}
		plan, err := exec.Command("make", "--dry-run", target).CombinedOutput()
		if err != nil || strings.Contains(string(plan), "Nothing to be done") {
			t.Errorf("make %s: %v, want commands to run\n%s", target, err, plan)
		}
	}
}
