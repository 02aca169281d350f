package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/internal/testlevel"
)

// fullEnvVar is set by make test-full.
const fullEnvVar = "EDGE_FULL"

// full skips the test outside make test-full.
func full(t *testing.T) {
	t.Helper()
	if !isFull(t) {
		t.Skip("slow: runs with EDGE_FULL=1, as in make test-full")
	}
}

// isFull reports whether the test should run at full length. If not, it adds the test to the file
// EDGE_FULL_LIST, from which .ci/run selects the tests of its second pass.
func isFull(t *testing.T) bool {
	t.Helper()
	if testlevel.Full() {
		return true
	}
	if path := os.Getenv("EDGE_FULL_LIST"); path != "" {
		list, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		noError(t, err)
		defer list.Close()
		name, _, _ := strings.Cut(t.Name(), "/")
		_, err = fmt.Fprintln(list, name)
		noError(t, err)
	}
	return false
}

func TestShortenedTestsAreListed(t *testing.T) {
	list := filepath.Join(t.TempDir(), "list")
	writeFile(t, list, "TestEarlier\n")
	t.Setenv("EDGE_FULL_LIST", list)
	t.Setenv("EDGE_SOAK", "")
	for _, value := range []string{"1", ""} {
		t.Setenv(fullEnvVar, value)
		t.Run("subtest", func(t *testing.T) {
			if got := isFull(t); got != (value != "") {
				t.Errorf("isFull is %v with %s=%s", got, fullEnvVar, value)
			}
		})
	}
	if got, want := readText(t, list), "TestEarlier\n"+t.Name()+"\n"; got != want {
		t.Errorf("the list is %q, want %q", got, want)
	}
}

// A test that read the variable itself would be missing from the list, and never run at full
// length in .ci/run.
func TestOnlyIsFullReadsTheVariable(t *testing.T) {
	for _, file := range must(filepath.Glob("*_test.go")) {
		source := readText(t, file)
		readsLevel := strings.Contains(source, `"`+fullEnvVar+`"`) || strings.Contains(source, "testlevel.Full(")
		if readsLevel && file != "full_test.go" {
			t.Errorf("%s reads %s: call full or isFull", file, fullEnvVar)
		}
	}
}
