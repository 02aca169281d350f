// Package testseed chooses the seeds of random tests, so that a run can be repeated.
package testseed

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

const envVar = "EDGE_TEST_SEED"

// For returns the seed for a test, and logs it. The seed is a hash of the test's name, unless
// EDGE_TEST_SEED is set to a number or "random".
func For(t testing.TB) (seed uint64) {
	t.Helper()
	switch text := os.Getenv(envVar); text {
	case "":
		name := fnv.New64a()
		_, _ = name.Write([]byte(t.Name())) // never fails
		seed = name.Sum64()
	case "random":
		seed = rand.Uint64()
	default:
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("%s: %v", envVar, err)
		}
	}
	t.Logf("%s=%d", envVar, seed)
	return seed
}
