package e2e

import (
	"testing"

	"edgecdn/internal/testlevel"
)

// full skips the test outside make test-full.
func full(t *testing.T) {
	t.Helper()
	if !testlevel.Full() {
		t.Skip("slow: runs with EDGE_FULL=1, as in make test-full")
	}
}
