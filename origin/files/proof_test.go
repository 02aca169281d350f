package files

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/diskwait"
	"edgecdn/internal/filechange"
)

// provingFixture is a directory whose configured path is "public", with "outside" beside it.
type provingFixture struct {
	*fixture
	dir string
}

// withProofs runs a test an hour from now, when its files are old enough for a proof.
func withProofs(t *testing.T, run func(f provingFixture)) {
	later := time.Now().Add(time.Hour)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(later))
		base, dir := newFixture(t, map[string]string{
			"a.txt": "a", "b.txt": "b", "v1/f.txt": "1", "v2/f.txt": "2", "docs/index.html": "docs", "empty/x": "",
			"app.js": "plain", "app.js.gz": "GZ", "odd/index.html/x": "", "\u00fc.txt": "composed",
		}, func(c *Config) { c.TriesPaths = true })
		f := provingFixture{base, dir}
		f.link("latest", "v1")
		if !f.prove("/a.txt").IsComplete() {
			file, _ := os.Open(dir)
			defer file.Close()
			if local, _ := filechange.IsLocal(file); !local {
				t.Skip("the temporary directory's file system allows no proofs")
			}
		}
		run(f)
	})
}

func (f provingFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f provingFixture) path(name string) string { return filepath.Join(f.dir, name) }
func (f provingFixture) write(name string)       { f.must(os.WriteFile(f.path(name), []byte("n"), 0o644)) }
func (f provingFixture) remove(name string)      { f.must(os.RemoveAll(f.path(name))) }
func (f provingFixture) rename(from, to string)  { f.must(os.Rename(f.path(from), f.path(to))) }

func (f provingFixture) link(name, to string) {
	f.must(os.Symlink(to, f.path("../link")))
	f.rename("../link", name)
}

// linkRoot turns the configured path into a link, as deploy tools do.
func (f provingFixture) linkRoot() {
	f.rename(".", "../release1")
	f.link(".", "release1")
}

// prove requests the targets in turn, as try does.
func (f provingFixture) prove(targets ...string) (proof *filechange.Proof) {
	inAnyAttempt(func() bool {
		proof = filechange.NewProof()
		for _, target := range targets {
			resp, err := f.Serve(&http.Request{Method: http.MethodGet}, target, time.Now(), proof)
			f.must(err)
			resp.Body.Close()
		}
		return proof.IsComplete()
	})
	return proof
}

func (f provingFixture) holds(proof *filechange.Proof) bool {
	return inAnyAttempt(func() bool {
		_, _ = os.Readlink(f.dir) // the kernel's caches cannot follow a link whose access time is due for an update
		_, _ = os.Readlink(f.path("latest"))
		return proof.Holds(time.Now().UnixNano())
	})
}

// inAnyAttempt repeats a lookup in the kernel's caches, which can fail after a tick of the clock or any mount.
func inAnyAttempt(succeeds func() bool) bool {
	for range 20 {
		if succeeds() {
			return true
		}
	}
	return false
}

// awaitNewCtime repeats a change until the file system's clock has advanced. A node waits a second instead.
func (f provingFixture) awaitNewCtime(name string, change func()) {
	ctime := func() int64 {
		info, err := os.Stat(f.path(name))
		f.must(err)
		version, _ := versionOf(info)
		return version.ctime
	}
	for before := ctime(); ctime() == before; {
		change()
	}
}

func TestEveryChangeEndsAProof(t *testing.T) {
	type F = provingFixture
	for name, test := range map[string]struct {
		targets string
		change  func(f F)
	}{
		"an edit": {"/a.txt", func(f F) { f.write("a.txt") }},
		"an edit that keeps the size and the time": {"/a.txt", func(f F) {
			info, _ := os.Stat(f.path("a.txt"))
			f.awaitNewCtime("a.txt", func() {
				f.write("a.txt")
				f.must(os.Chtimes(f.path("a.txt"), info.ModTime(), info.ModTime()))
			})
		}},
		"permissions": {"/a.txt", func(f F) {
			f.awaitNewCtime("a.txt", func() { f.must(os.Chmod(f.path("a.txt"), 0)) })
		}},
		"a rename":                  {"/a.txt", func(f F) { f.rename("b.txt", "a.txt") }},
		"a deletion":                {"/a.txt", func(f F) { f.remove("a.txt") }},
		"an index":                  {"/docs/", func(f F) { f.write("docs/index.html") }},
		"a name that is not ASCII":  {"/%C3%BC.txt", func(f F) { f.write("\u00fc.txt") }},
		"another folder":            {"/v1/f.txt", func(f F) { f.rename("v1", "old"); f.rename("v2", "v1") }},
		"a link":                    {"/latest/f.txt", func(f F) { f.link("latest", "v2") }},
		"a precompressed file":      {"/app.js", func(f F) { f.write("app.js.gz") }},
		"its deletion":              {"/app.js", func(f F) { f.remove("app.js.gz") }},
		"an earlier try":            {"/a /a.txt", func(f F) { f.write("a") }},
		"an earlier try's index":    {"/empty /a.txt", func(f F) { f.write("empty/index.html") }},
		"a file for a folder":       {"/empty /a.txt", func(f F) { f.remove("empty"); f.write("empty") }},
		"an index that was no file": {"/odd /a.txt", func(f F) { f.remove("odd/index.html"); f.write("odd/index.html") }},
		"a folder that is moved outside, and linked back": {"/v1/f.txt", func(f F) {
			f.rename("v1", "../outside")
			f.link("v1", "../outside")
		}},
		"the same behind a link": {"/latest/f.txt", func(f F) {
			f.rename("v1", "../outside")
			f.link("v1", filepath.Join(filepath.Dir(f.dir), "outside"))
		}},
		"a new directory that links to the old one": {"/v1/f.txt", func(f F) {
			f.rename(".", "../outside")
			f.must(os.Mkdir(f.dir, 0o755))
			f.link("v1", "../outside/v1")
		}},
	} {
		for _, linked := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", linked root ", linked), func(t *testing.T) {
				withProofs(t, func(f F) {
					if linked {
						f.linkRoot()
					}
					proof := f.prove(strings.Fields(test.targets)...)
					if !proof.IsComplete() && strings.Contains(test.targets, " ") && !cachesMissingNames(f.dir) {
						f.t.Skip("tmpfs does not remember missing names")
					}
					want(f.t, "before the change", proof.IsComplete() && f.holds(proof), true)
					test.change(f)
					want(f.t, "after the change", f.holds(proof), false)
				})
			})
		}
	}
}

func cachesMissingNames(dir string) bool {
	var system syscall.Statfs_t
	return syscall.Statfs(dir, &system) != nil || system.Type != unix.TMPFS_MAGIC
}

func TestNewPrecompressedFileEndsAProofWithinAMinute(t *testing.T) {
	withProofs(t, func(f provingFixture) {
		proof := f.prove("/v1/f.txt")
		time.Sleep(time.Minute)
		want(f.t, "without a change", f.holds(proof), true)
		f.awaitNewCtime("v1", func() { f.remove("v1/f.txt.br"); f.write("v1/f.txt.br") })
		time.Sleep(time.Minute)
		want(f.t, "with the new file", f.holds(proof), false)
	})
}

func TestUncertainResponsesHaveNoProof(t *testing.T) {
	withProofs(t, func(f provingFixture) {
		f.link("absolute", f.path("v1"))
		f.link("out", "../outside")
		long := strings.Repeat("x", 250)
		for why, targets := range map[string]string{
			"only edge can follow the link":      "/absolute/f.txt",
			"the link may be repaired":           "/out /a.txt",
			"the file has another Unicode form":  "/u%CC%88.txt",
			"a file may appear in another form":  "/%C3%A4.txt /a.txt",
			"the paths would take too much room": "/1" + long + " /2" + long + " /3" + long + " /a.txt",
			"no path was opened":                 "/.env",
		} {
			want(f.t, why, f.prove(strings.Fields(targets)...).IsComplete(), false)
		}
	})
	f, dir := newFixture(t, map[string]string{"a.txt": "a"}, nil)
	proof := filechange.NewProof()
	provingFixture{f, dir}.write("a.txt")
	_, err := f.Serve(&http.Request{Method: http.MethodHead}, "/a.txt", time.Now(), proof)
	want(t, "a file that has just changed", err == nil && !proof.IsComplete(), true)
	remote, err := os.Open("/proc/version")
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	info, _ := remote.Stat()
	want(t, "another file system is local", f.isLocal(remote, info), false)
}

// The check runs in a connection's goroutine, so it must neither allocate nor wait.
func TestCheckOfAProofNeverWaits(t *testing.T) {
	withProofs(t, func(f provingFixture) {
		proofs := []*filechange.Proof{f.prove("/v1/f.txt"), f.prove("/latest/f.txt")}
		for range diskwait.ThreadsMax {
			f.slots.Take(0)
		}
		for _, proof := range proofs {
			want(f.t, "without a free slot", f.holds(proof), true)
			want(f.t, "allocations", testing.AllocsPerRun(10, func() { proof.Holds(0) }), 0)
		}
		device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
		if err == nil { // no program serves this file system
			defer device.Close()
			err = syscall.Mount("frozen", f.path("v1"), "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device.Fd()))
		}
		if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENODEV) {
			f.t.Skip("cannot mount FUSE: ", err)
		}
		f.must(err)
		defer syscall.Unmount(f.path("v1"), syscall.MNT_DETACH)
		for _, proof := range proofs {
			want(f.t, "on a frozen file system", f.holds(proof), false)
		}
	})
}
