package config

import (
	"io"
	"os"
	"path/filepath"
	"testing"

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
