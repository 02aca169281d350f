// Package testlevel tells tests how much they may do. Each level includes the ones before it:
// make test, make test-full (EDGE_FULL=1) and make test-release (EDGE_SOAK=DURATION).
package testlevel

import (
	"os"
	"testing"
	"time"
)

const (
	fullVar = "EDGE_FULL"
	soakVar = "EDGE_SOAK"
)

// Full reports whether slow tests run, and others at their full length.
func Full() bool { return os.Getenv(fullVar) != "" || Release() }

// Release reports whether the tests for a release run.
func Release() bool { return os.Getenv(soakVar) != "" }

// RequireRelease skips the test below the release level.
func RequireRelease(t testing.TB) {
	t.Helper()
	if !Release() {
		t.Skip("runs with EDGE_SOAK=1m, as in make test-release")
	}
}

// SkipRace keeps a slow test that starts no goroutine from the race detector, which could find nothing in it.
func SkipRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("starts no goroutine, so it runs without the race detector")
	}
}

// Size returns forRelease at the release level, and otherwise usual.
func Size[T any](usual, forRelease T) T {
	if Release() {
		return forRelease
	}
	return usual
}

// Duration returns SoakTime at the release level, and otherwise usual.
func Duration(t testing.TB, usual time.Duration) time.Duration {
	t.Helper()
	if Release() {
		return SoakTime(t)
	}
	return usual
}

// SoakTime returns how long an endurance test runs. It skips the test below the release level.
func SoakTime(t testing.TB) time.Duration {
	t.Helper()
	RequireRelease(t)
	d, err := time.ParseDuration(os.Getenv(soakVar))
	if err != nil {
		t.Fatalf("%s: %v", soakVar, err)
	}
	return d
}
