package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestSearchSharesItsTimeAndContinuesAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		var seed uint32
		batches := map[bool]int{}
		s := searcher{out: &out}
		s.draw = func() uint32 {
			seed++
			return seed
		}
		s.run = func(command string) (string, error) {
			<-time.After(time.Minute)
			fails := strings.Contains(command, "./failing")
			batches[fails]++
			if fails {
				return "panic\n", errors.New("exit status 2")
			}
			return "ok\n", nil
		}
		passed := s.search([]search{
			{name: "failing", share: 1, packages: []string{"./failing"}, tests: "^TestA$"},
			{name: "passing", share: 3, packages: []string{"./passing"}, tests: "^TestB$"},
		}, 8*time.Minute)
		if passed || batches[true] != 2 || batches[false] != 6 {
			t.Errorf("passed is %v after %d failed and %d other batches, want false, 2 and 6", passed, batches[true], batches[false])
		}
		const want = `These commands repeat the failures:
EDGE_SEED=3 go test ./failing -count=1 -run '^TestA$'
EDGE_SEED=7 go test ./failing -count=1 -run '^TestA$'
`
		if !strings.HasSuffix(out.String(), want) {
			t.Errorf("got\n%s\nwant it to end with\n%s", &out, want)
		}
	})
}

func TestRepeats(t *testing.T) {
	seeded := batch{tests: "^TestSim", seeds: 10, settings: "EDGE_FULL=1 ", pkg: "./p", seed: 100}
	const whole = "EDGE_FULL=1 EDGE_SEED=100 EDGE_SEEDS=10 go test ./p -count=1 -run '^TestSim'"
	one := func(seed, test string) string {
		return "EDGE_FULL=1 EDGE_SEED=" + seed + " go test ./p -count=1 -run '^" + test + "$'"
	}
	for _, tt := range []struct {
		name   string
		batch  batch
		output string
		want   []string
	}{
		{"seeds", seeded,
			"--- FAIL: TestSimA (1s)\n  EDGE_SEED=101: x\n  EDGE_SEED=101\n  EDGE_SEED=107: y\n--- FAIL: TestSimB (1s)\n  EDGE_SEED=101: z\n",
			[]string{one("101", "TestSimA"), one("107", "TestSimA"), one("101", "TestSimB")}},
		{"a failure without a seed", seeded, "--- FAIL: TestSimA (1s)\n  too few\n--- FAIL: TestSimB (1s)\n  EDGE_SEED=103\n",
			[]string{one("103", "TestSimB"), whole}},
		{"crash", seeded, "fatal error: out of memory\n", []string{whole}},
		{"fuzzing", batch{pkg: "./p"}, "--- FAIL: FuzzA (1s)\n    Failing input written to testdata/fuzz/FuzzA/12ab\n",
			[]string{"go test ./p -run 'FuzzA/12ab'"}},
	} {
		if got := tt.batch.repeats(tt.output); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// In a linked work tree, .git is a file.
func TestPackagesWith(t *testing.T) {
	seeded := &fstest.MapFile{Data: []byte("testseed.For(t)")}
	project := fstest.MapFS{
		".git": {}, "a/a_test.go": seeded, "a/b_test.go": seeded, "b/b.go": seeded, "c/c_test.go": {},
		"d/e/e_test.go": seeded, "e2e/a_test.go": seeded,
	}
	got, err := packagesWith(project, "testseed.For(")
	if want := []string{"./a", "./d/e"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

// A search would otherwise outlive a test that is renamed or moved.
func TestEachSearchHasTests(t *testing.T) {
	const root = "../.."
	all, err := selectSearches(os.DirFS(root), "")
	if err != nil {
		t.Fatal(err)
	}
	function := regexp.MustCompile(`(?m)^func (\w+)`)
	for _, s := range all {
		if len(s.packages) == 0 {
			t.Fatalf("the search %s has no package, want some", s.name)
		}
		var names []string
		files, _ := filepath.Glob(filepath.Join(root, s.packages[0], "*_test.go"))
		for _, file := range files {
			source, _ := os.ReadFile(file)
			for _, found := range function.FindAllStringSubmatch(string(source), -1) {
				names = append(names, found[1])
			}
		}
		if !slices.ContainsFunc(names, regexp.MustCompile(s.tests).MatchString) {
			t.Errorf("%s has no test that matches %s, want one for the search %s", s.packages[0], s.tests, s.name)
		}
	}
}
