package durable

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// listDir returns the names in a directory.
func listDir(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func check(t *testing.T, path, content string, mode os.FileMode) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil || string(text) != content {
		t.Fatalf("%s holds %q, %v; want %q", path, text, err, content)
	}
	info, err := os.Lstat(path)
	if err != nil || info.Mode() != mode {
		t.Fatalf("%s has mode %v, %v; want %v", path, info.Mode(), err, mode)
	}
}

func TestWriteFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "keys")
	// Simulate a temporary file left by a crash, with longer content and looser permissions.
	if err := os.WriteFile(path+tempSuffix, bytes.Repeat([]byte("x"), 100), 0o666); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		content string
		mode    os.FileMode
	}{{"first", 0o600}, {"the second", 0o644}, {"", 0o666}, {"4th", 0o400}, {"5th", 0o600}} {
		if err := WriteFile(path, []byte(step.content), step.mode); err != nil {
			t.Fatal(err)
		}
		check(t, path, step.content, step.mode)
		if names := listDir(t, dir); !slices.Equal(names, []string{"keys"}) {
			t.Fatalf("the directory has %q", names)
		}
	}
}

func TestWriteFileKeepsLinks(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "volume"), 0o700); err != nil {
		t.Fatal(err)
	}
	target, link := filepath.Join(dir, "volume", "keys"), filepath.Join(dir, "keys")
	if err := os.WriteFile(target, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join("volume", "keys"), link); err != nil {
		t.Fatal(err)
	}
	if err := WriteFile(link, []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	check(t, target, "new", 0o600)
	if to, err := os.Readlink(link); err != nil || to != filepath.Join("volume", "keys") {
		t.Errorf("the link leads to %q, %v", to, err)
	}
}

func TestWriteFileFails(t *testing.T) {
	dir := t.TempDir()
	inTheWay := filepath.Join(dir, "keys")
	if err := os.MkdirAll(filepath.Join(inTheWay, "more"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := WriteFile(inTheWay, []byte("new"), 0o600); err == nil || !strings.Contains(err.Error(), inTheWay) {
		t.Errorf("a directory was replaced, or the error does not name it: %v", err)
	}
	if names := listDir(t, dir); !slices.Equal(names, []string{"keys"}) {
		t.Errorf("the directory has %q", names)
	}
	if err := WriteFile(filepath.Join(dir, "missing", "keys"), nil, 0o600); err == nil {
		t.Error("a file was written to a directory that is not there")
	}
}

// With concurrent writers, the file always holds the complete content of one of them.
func TestWriteFileConcurrently(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "peers")
	isComplete := func(text []byte) bool {
		return len(text) > 0 && len(text) == 100*int(text[0]) && bytes.Count(text, text[:1]) == len(text)
	}
	var writers sync.WaitGroup
	for w := range 8 {
		writers.Go(func() {
			content := bytes.Repeat([]byte{byte('a' + w)}, 100*('a'+w))
			for range 10 {
				if err := WriteFile(path, content, 0o600); err != nil {
					t.Error(err)
				}
				if text, err := os.ReadFile(path); err != nil || !isComplete(text) {
					t.Errorf("read %d bytes of several writers, %v", len(text), err)
				}
			}
		})
	}
	writers.Wait()
	if names := listDir(t, dir); !slices.Equal(names, []string{"peers"}) {
		t.Errorf("the directory has %q", names)
	}
}
