// Package testseed chooses the seeds of random tests. They are fixed, unless EDGE_SEED names another,
// as make search does.
package testseed

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

const (
	seedVar  = "EDGE_SEED"
	countVar = "EDGE_SEEDS"
)

// For returns the seed for a test, and logs it: EDGE_SEED, or else a hash of the test's name.
func For(t testing.TB) uint64 {
	t.Helper()
	name := fnv.New64a()
	_, _ = name.Write([]byte(t.Name())) // never fails
	seed := setting(t, seedVar, name.Sum64())
	t.Logf("%s=%d", seedVar, seed)
	return seed
}

// Rand returns a generator with the seed that For returns.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(For(t), 0))
}

// Range returns the consecutive seeds for a test that tries several: the given ones, or else those from
// EDGE_SEED on. EDGE_SEEDS sets their number, which is otherwise one with EDGE_SEED.
func Range(t testing.TB, fixedFirst, fixedCount uint64) (first, count uint64) {
	t.Helper()
	if Replaying() {
		fixedCount = 1
	}
	return setting(t, seedVar, fixedFirst), setting(t, countVar, fixedCount)
}

// Replaying reports whether EDGE_SEED selects a single seed.
func Replaying() bool { return os.Getenv(seedVar) != "" && os.Getenv(countVar) == "" }

func setting(t testing.TB, name string, otherwise uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}
