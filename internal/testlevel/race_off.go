//go:build !race

package testlevel

// Race reports whether the race detector is on. .ci/run also runs the test files that use it without the detector.
const Race = false
