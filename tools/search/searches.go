package main

// searches.go lists what is searched, and turns a failed batch into commands that repeat it.

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A search runs some tests again and again, each time with new seeds. One run is a batch.
type search struct {
	name     string
	share    int      // of the time, relative to the other searches
	packages []string // a batch takes one of them, in turn
	tests    string   // a pattern for -run; empty for fuzzing
	seeds    int      // in a batch; 0 for tests that take a single seed
	settings string   // further environment variables, each followed by a space
}

const purgeSimulations = "^TestSimulation(WithImages|OfTurnover|OfMaintenance)?$"

// searches returns the searches. seeded and fuzzed are the packages that have such tests.
func searches(seeded, fuzzed []string) []search {
	return []search{
		// From ten seeds on, the simulation requires each oracle to apply often, which random seeds may miss.
		{name: "node", share: 6, packages: []string{"./node"}, tests: "^TestSimulation$", seeds: 8},
		{name: "purge", share: 2, packages: []string{"./purge"}, tests: purgeSimulations, seeds: 30},
		{name: "combinations", share: 3, packages: []string{"./e2e"}, tests: "^TestCombinations$"},
		{name: "cluster", share: 1, packages: []string{"./e2e"}, settings: "EDGE_FULL=1 ",
			tests: "^Test(Aging|Garbage|RestartAfterRandomEdits)$"},
		{name: "publish", share: 1, packages: []string{"./publish"}, tests: "^TestRandomOperations$", seeds: 100},
		{name: "congestion", share: 1, packages: []string{"./server/congestion"}, settings: "EDGE_SOAK=1m ",
			tests: "^TestSoakRandomPaths$", seeds: 30},
		{name: "models", share: 3, packages: seeded, tests: "^Test"},
		{name: "fuzz", share: 3, packages: fuzzed},
	}
}

// A batch is one run of a search.
type batch struct {
	search
	pkg  string
	seed uint64 // the first one
}

// command returns the shell command that runs the batch.
func (b batch) command() string {
	if b.tests == "" {
		return "tools/fuzz.sh go 5s " + b.pkg
	}
	seeds := fmt.Sprint("EDGE_SEED=", b.seed)
	if b.seeds > 0 {
		seeds += fmt.Sprint(" EDGE_SEEDS=", b.seeds)
	}
	return b.goTest(seeds, b.tests)
}

func (b batch) goTest(seeds, tests string) string {
	return fmt.Sprintf("%s%s go test %s -count=1 -run '%s'", b.settings, seeds, b.pkg, tests)
}

var (
	failedTest = regexp.MustCompile(`^--- FAIL: (\w+)`)
	namedSeed  = regexp.MustCompile(`EDGE_SEED=\d+`)
	savedInput = regexp.MustCompile(`Failing input written to testdata/fuzz/(\w+/\w+)`)
)

// repeats returns a command for each failure in the output of a failed batch. If a failure names neither a
// seed nor an input, as after a crash, the command is that of the whole batch.
func (b batch) repeats(output string) []string {
	var commands []string
	var test string
	unexplained := map[string]bool{}
	for line := range strings.Lines(output) {
		if found := failedTest.FindStringSubmatch(line); found != nil {
			test = found[1]
			unexplained[test] = true
		}
		var command string
		if found := savedInput.FindStringSubmatch(line); found != nil {
			command = fmt.Sprintf("go test %s -run '%s'", b.pkg, found[1])
		} else if seed := namedSeed.FindString(line); seed != "" && test != "" {
			command = b.goTest(seed, "^"+test+"$")
		}
		if command != "" && !slices.Contains(commands, command) {
			commands = append(commands, command)
			delete(unexplained, test)
		}
	}
	if len(commands) == 0 || len(unexplained) > 0 {
		commands = append(commands, b.command())
	}
	return commands
}
