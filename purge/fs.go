package purge

// fs.go abstracts the file operations that the log uses, so that tests can fail any of them and
// simulate a crash between any two.

import (
	"io"
	"os"

	"edgecdn/internal/durable"
)

type filesystem interface {
	mkdir(path string) error // like os.MkdirAll
	list(dir string) ([]string, error)
	open(path string) (file, error)   // opens for reading and writing; fs.ErrNotExist if the file is missing
	create(path string) (file, error) // truncates an existing file
	remove(path string) error
	rename(from, to string) error // replaces an existing file atomically
	syncDir(dir string) error     // makes the directory's entries durable
}

type file interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Sync() error
	Truncate(size int64) error
}

type osFS struct{}

func (osFS) mkdir(path string) error { return os.MkdirAll(path, 0o750) }

func (osFS) list(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (osFS) open(path string) (file, error) { return asFile(os.OpenFile(path, os.O_RDWR, 0)) }

func (osFS) create(path string) (file, error) {
	return asFile(os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o640))
}

// asFile returns a nil interface on error, not one that holds a nil *os.File.
func asFile(f *os.File, err error) (file, error) {
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (osFS) remove(path string) error { return os.Remove(path) }

func (osFS) rename(from, to string) error { return os.Rename(from, to) }

func (osFS) syncDir(path string) error { return durable.SyncDir(path) }
