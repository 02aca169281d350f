package textfiletest

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// Replace changes a file's content, in place or by a rename, but keeps its size and modification
// time. It pads text with newlines.
func Replace(t testing.TB, path, text string, inPlace bool) {
	t.Helper()
	old, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	name, padded := path, text+strings.Repeat("\n", int(old.Size())-len(text))
	if !inPlace {
		name += ".new"
	}
	if err := errors.Join(os.WriteFile(name, []byte(padded), old.Mode()), os.Chtimes(name, old.ModTime(), old.ModTime()), os.Rename(name, path)); err != nil {
		t.Fatal(err)
	}
}
