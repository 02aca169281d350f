package filechange

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/inplace"
	"edgecdn/internal/textfiletest"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func write(path, text string) error { return os.WriteFile(path, []byte(text), 0o600) }

// wantPolls checks the results of consecutive calls.
func wantPolls(t *testing.T, poll func() bool, want ...bool) {
	t.Helper()
	var got []bool
	for range want {
		got = append(got, poll())
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The synctest bubble's clock is years away from every ctime, so only the metadata can reveal a change.
func TestChanged(t *testing.T) {
	for name, c := range map[string]struct {
		change func(t *testing.T, path string)
		want   bool
	}{
		"rewritten":             {func(t *testing.T, p string) { must(t, write(p, "longer")) }, true},
		"touched":               {func(t *testing.T, p string) { must(t, os.Chtimes(p, time.Now(), time.Now())) }, true},
		"removed":               {func(t *testing.T, p string) { must(t, os.Remove(p)) }, true},
		"same mtime, in place":  {func(t *testing.T, p string) { textfiletest.Replace(t, p, "new", true) }, true},
		"same mtime, by rename": {func(t *testing.T, p string) { textfiletest.Replace(t, p, "new", false) }, true},
		"identical copy":        {func(t *testing.T, p string) { textfiletest.Replace(t, p, "old", false) }, false},
		"hard link":             {func(t *testing.T, p string) { must(t, os.Link(p, p+".backup")) }, false},
		"chmod":                 {func(t *testing.T, p string) { must(t, os.Chmod(p, 0o400)) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "file")
				must(t, write(path, "old"))
				d := New("", path)
				before := d.stat()
				wantPolls(t, d.Changed, false)
				c.change(t, path)
				for slices.Equal(before, d.stat()) { // until the file system's clock has advanced
					must(t, os.Chmod(path, 0o600))
				}
				wantPolls(t, d.Changed, c.want, false, false)
				if !slices.Equal(d.metadataAtHash, d.stat()) {
					t.Error("every poll hashes the unchanged file")
				}
			})
		})
	}
}

// Two writes within one tick of the file system's clock leave identical metadata.
func TestChangeWithinTimestampGranularity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "file")
		must(t, write(path, "old"))
		same := New(path).stat()
		time.Sleep(time.Until(time.Unix(0, same[0].ctime)))
		d := New(path)
		must(t, write(path, "new"))
		time.Sleep(timestampGranularity)
		wantPolls(t, func() bool { return d.changed(same) }, true, false)
		if !slices.Equal(d.metadataAtHash, same) {
			t.Error("every poll hashes a file that is no longer recent")
		}
	})
}

// Kubernetes replaces a symlink to the directory that holds the files.
func TestSymlinkSwap(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, version := range []string{"v1", "v2"} {
		file := filepath.Join(version, "file")
		must(t, os.Mkdir(version, 0o700), write(file, version), os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0)))
	}
	must(t, os.Symlink("v1", "..data"), os.Symlink("..data/file", "file"))
	d := New("file")
	must(t, os.Symlink("v2", "..new"), os.Rename("..new", "..data"))
	wantPolls(t, d.Changed, true, false)
}

func TestChangedAndStableWaitsForAllFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	d := New("cert", "key")
	wantPolls(t, d.ChangedAndStable, false, false)
	must(t, write("cert", "new"))
	wantPolls(t, d.ChangedAndStable, false)
	must(t, write("key", "new"))
	wantPolls(t, d.ChangedAndStable, false, true, false)
}

func TestChangedWaitsForTheWriter(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	must(t, inplace.Start(), write(path, "old"), inplace.Check(path))
	d := New(path)
	f, err := os.Create(path)
	must(t, err)
	_, err = f.WriteString("half")
	must(t, err)
	wantPolls(t, d.Changed, false, false)
	must(t, f.Close())
	wantPolls(t, d.Changed, true, false)
}

// Opening a pipe that has no writer would block.
func TestPipeIsNotRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	must(t, unix.Mkfifo(path, 0o600))
	wantPolls(t, New(path).Changed, false)
}
