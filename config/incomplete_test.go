package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/internal/inplace"
	"edgecdn/request/route"
)

func TestIncompleteFileIsNotLoaded(t *testing.T) {
	t.Parallel()
	for _, which := range []string{"configuration", "referenced file"} {
		t.Run(which, func(t *testing.T) {
			t.Parallel()
			r := &fakeNode{applied: make(chan string, 100)}
			reloader, path := newReloader(t, r)
			page := filepath.Join(filepath.Dir(path), "page.html")
			write(t, page, "old")
			text := "server: {http: [':80']}\nhosts: [{names: ['*'], rules: [{respond: {file: '" + page + "'}}]}]\nlog: {level: warn}\n"
			reloader.check = func(c *Config) error { _, err := route.NewTable(c.Hosts); return err }
			start(t, reloader, io.Discard)
			write(t, path, text)
			waitApplied(t, r.applied, "warn")
			if which == "referenced file" {
				path = page
			}
			f, err := os.Create(path)
			if err != nil {
				t.Fatal(err)
			}
			f.WriteString(text + "# valid so far\n")
			if err := reloader.Reload(); !isIncomplete(err) || len(r.applied) > 0 {
				t.Fatalf("loaded %d times, error %v", len(r.applied), err)
			}
			f.Close()
			waitApplied(t, r.applied, "warn")
		})
	}
}

func TestIncompleteFileOfAVariable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "level")
	write(t, path, "warn")
	if err := errors.Join(inplace.Start(), inplace.Check(path)); err != nil {
		t.Fatal(err)
	}
	writer, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	writer.WriteString("debug")
	env := func(name string) (string, bool) { return path, name == "LEVEL_FILE" }
	const level = "log: {level: '${LEVEL}'}\n"
	var others strings.Builder
	for i := range problemsMax {
		fmt.Fprintf(&others, "unknown%d: 1\n", i)
	}
	for name, text := range map[string]string{"alone": level, "beyond the listed problems": others.String() + level} {
		if _, err := Parse("edge.yaml", []byte(baseConfig(text)), env); !isIncomplete(err) {
			t.Errorf("%s: got %v, want an incomplete file", name, err)
		}
	}
	writer.Close()
	if _, err := Parse("edge.yaml", []byte(baseConfig(level)), env); err != nil {
		t.Errorf("after the close: %v", err)
	}
}

func TestQuotedMessageIsNoIncompleteFile(t *testing.T) {
	reloader, path := newReloader(t, new(fakeNode))
	write(t, path, baseConfig(fmt.Sprintf("log: {level: %q}\n", inplace.ErrWriting)))
	if err := reloader.Reload(); err == nil || reloader.reloadPostponed {
		t.Errorf("got %v and postponed: %v, want a final refusal", err, reloader.reloadPostponed)
	}
}
