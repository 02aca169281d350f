package inplace

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, path string, want error) {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	if _, err := io.ReadAll(Reader(f)); !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func watchedFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte("old"), 0o600), Start(), Check(path))
	return path
}

func TestIncompleteUntilClosed(t *testing.T) {
	for _, how := range []string{"in place", "recreated", "new name", "symlink", "other directory", "renamed over"} {
		t.Run(how, func(t *testing.T) {
			read := watchedFile(t)
			written, elsewhere := read, filepath.Join(t.TempDir(), "link")
			switch how {
			case "recreated":
				must(t, os.Remove(read))
			case "new name":
				read, written = read+"2", read+"2"
			case "symlink":
				must(t, os.Symlink(read, elsewhere))
				read = elsewhere
			case "other directory": // as with a bind mount
				must(t, os.Link(read, elsewhere))
				written = elsewhere
			}
			f, err := os.Create(written)
			must(t, err)
			expect(t, read, ErrWriting)
			_, err = f.WriteString("half")
			must(t, err)
			expect(t, read, ErrWriting)
			if how == "renamed over" {
				must(t, os.WriteFile(elsewhere, []byte("new"), 0o600), os.Rename(elsewhere, read))
				expect(t, read, nil)
			}
			must(t, f.Close())
			expect(t, read, nil)
		})
	}
}

func TestChangeDuringRead(t *testing.T) {
	f, err := os.Open(watchedFile(t))
	must(t, err)
	defer f.Close()
	r := Reader(f)
	must(t, os.WriteFile(f.Name(), []byte("longer"), 0o600))
	if _, err := io.ReadAll(r); !errors.Is(err, ErrWriting) {
		t.Errorf("got %v", err)
	}
}

func TestChangeWithoutCloseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := watchedFile(t)
		must(t, os.Truncate(path, 1))
		expect(t, path, ErrWriting)
		time.Sleep(closeWaitMax + time.Second)
		expect(t, path, nil)
	})
}
