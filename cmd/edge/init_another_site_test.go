package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/config"
)

func TestInitPrintsEntriesForAnotherSite(t *testing.T) {
	first := parseInit(t, pullZoneExample)
	if err := first.run(io.Discard); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(first.Dir, "edge.yaml")
	written, _ := os.ReadFile(file)
	refusalOf := func(line string) string {
		c := parseInit(t, line)
		c.Dir = first.Dir
		err := c.run(io.Discard)
		if err == nil || !strings.Contains(err.Error(), "nothing was written") {
			t.Fatalf("%s: got %v, want a refusal", line, err)
		}
		return err.Error()
	}
	if got := refusalOf("edge init"); strings.Contains(got, "\n") {
		t.Errorf("without a site: got %q, want one line", got)
	}
	text := string(written)
	for line, site := range map[string]string{
		"edge init --host cdn.example.org --folder /static --pull-zone ": "https://shop.example.org",
		"edge init --host cdn.example.net --folder /media --pull-zone ":  "https://shop.example.net",

		"edge init --host *.example.org --origin ": "http://10.0.0.1",
		"edge init --host 1.example.org --origin ": "http://10.0.0.2",

		"edge init --host " + strings.Repeat("1234567.", 20) + "example --origin ": "http://10.0.0.3",
	} {
		_, entries, _ := strings.Cut(refusalOf(line+site), "\norigins:\n")
		origin, host, _ := strings.Cut(entries, "\nhosts:\n")
		text = strings.Replace(text, "\norigins:\n", "\norigins:\n"+origin+"\n", 1) + host + "\n"
		cfg, err := config.Parse("edge.yaml", []byte(text), func(string) (string, bool) { return "", false })
		if err != nil {
			t.Fatalf("%s: after pasting: %v", line, err)
		}
		if got := cfg.Origins[cfg.Hosts[len(cfg.Hosts)-1].Origin].URL; got != site {
			t.Errorf("%s: the new host fetches from %q, want %q", line, got, site)
		}
	}
	if after, _ := os.ReadFile(file); string(after) != string(written) {
		t.Error("edge.yaml has changed, want nothing written")
	}
}
