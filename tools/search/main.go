// Search runs the random tests with new seeds, and the fuzz targets, for a set time. It continues after a
// failure, and ends with a command that repeats each one. make search runs it in the project's root.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

func main() {
	duration := flag.Duration("time", 30*time.Minute, "start no batch after this time")
	only := flag.String("only", "", "the names of some searches, separated by commas")
	flag.Parse()
	selected, err := selectSearches(os.DirFS("."), *only)
	if err != nil {
		fmt.Fprintln(os.Stderr, "search:", err)
		os.Exit(2)
	}
	s := searcher{out: os.Stdout, run: runShell, draw: rand.Uint32}
	if !s.search(selected, *duration) {
		os.Exit(1)
	}
}

// selectSearches returns the searches with the given names, or all.
func selectSearches(project fs.FS, names string) ([]search, error) {
	seeded, err := packagesWith(project, "testseed.For(", "testseed.Rand(")
	if err != nil {
		return nil, err
	}
	fuzzed, err := packagesWith(project, "\nfunc Fuzz")
	if err != nil {
		return nil, err
	}
	all := searches(seeded, fuzzed)
	if names == "" {
		return all, nil
	}
	var selected []search
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(s search) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("no search is named %q; see tools/search/searches.go", name)
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

// packagesWith returns the packages whose unit tests contain one of the texts.
func packagesWith(project fs.FS, texts ...string) ([]string, error) {
	var packages []string
	err := fs.WalkDir(project, ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "data", "deploy", "e2e", "tools"}, path):
			return fs.SkipDir
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(project, path)
		if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(string(source), text) }) {
			packages = append(packages, "./"+filepath.Dir(path))
		}
		return err
	})
	slices.Sort(packages)
	return slices.Compact(packages), err
}

func runShell(command string) (output string, err error) {
	out, err := exec.Command("sh", "-c", command).CombinedOutput()
	if err == nil && strings.Contains(string(out), "[no tests to run]") {
		err = errors.New("no test has that name")
	}
	return string(out), err
}

type searcher struct {
	out  io.Writer
	run  func(command string) (output string, err error)
	draw func() uint32
}

// progress is what one search has done.
type progress struct {
	search
	firstPackage int // random, so that short runs together cover all packages
	batches      int
	spent        time.Duration
}

// search runs batches until the time is up, and reports whether all passed.
func (s searcher) search(searches []search, duration time.Duration) bool {
	var all []*progress
	for _, one := range searches {
		all = append(all, &progress{search: one, firstPackage: int(s.draw()) % len(one.packages)})
	}
	var repeats []string
	for began := time.Now(); time.Since(began) < duration; {
		furthestBehind := slices.MinFunc(all, func(a, b *progress) int {
			return cmp.Compare(a.spent/time.Duration(a.share), b.spent/time.Duration(b.share))
		})
		repeats = append(repeats, s.runBatch(furthestBehind)...)
	}
	fmt.Fprintln(s.out)
	for _, p := range all {
		fmt.Fprintf(s.out, "%-14s %3d batches in %v\n", p.name, p.batches, p.spent.Round(time.Second))
	}
	if len(repeats) == 0 {
		fmt.Fprintln(s.out, "The search found nothing.")
		return true
	}
	fmt.Fprintf(s.out, "These commands repeat the failures:\n%s\n", strings.Join(repeats, "\n"))
	return false
}

// runBatch runs the next batch of a search, and returns the commands that repeat its failures.
func (s searcher) runBatch(p *progress) []string {
	pkg := p.packages[(p.firstPackage+p.batches)%len(p.packages)]
	b := batch{search: p.search, pkg: pkg, seed: uint64(s.draw())}
	fmt.Fprintln(s.out, b.command())
	began := time.Now()
	output, err := s.run(b.command())
	p.spent += time.Since(began)
	p.batches++
	if err == nil {
		return nil
	}
	fmt.Fprintf(s.out, "%s%v\n", output, err)
	return b.repeats(output)
}
