package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
	"github.com/google/go-cmp/cmp"

	"edgecdn/config"
)

// parseInit parses a command line of edge init, and gives it a directory that does not exist.
func parseInit(t *testing.T, line string) *initCmd {
	t.Helper()
	var parsed cli
	if _, err := kong.Must(&parsed).Parse(shellWords(line)[1:]); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	parsed.Init.Dir = filepath.Join(t.TempDir(), "new")
	return &parsed.Init
}

func TestInitWritesThePullZoneExample(t *testing.T) {
	example, err := os.ReadFile("../../deploy/examples/pull-zone.yaml")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Parse("pull-zone.yaml", example, func(string) (string, bool) { return "", false })
	if err != nil {
		t.Fatal(err)
	}
	if warnings := cfg.Warnings(); len(warnings) > 0 {
		t.Errorf("want no warnings: %v", warnings)
	}
	_, want, _ := strings.Cut(string(example), "\norigins:")
	for _, line := range []string{
		pullZoneExample,
		pullZoneExample + " --shape cluster",
		pullZoneExample + " --shape kubernetes",
		"edge init --pull-zone HTTPS://WWW.example.com:443/ --host cdn.example.com --folder assets/",
	} {
		files, _, err := parseInit(t, line).generateFiles()
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		_, got, _ := strings.Cut(files[0].text, "\norigins:")
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-example +written):\n%s", line, diff)
		}
	}
}

// Other shapes may have wildcard hosts, whose certificates need DNS-01.
func TestInitOrdersForEachHostOfAPullZone(t *testing.T) {
	for line, want := range map[string]string{
		pullZoneExample:                    "acme: {hosts: true,",
		"edge init --host a.test,*.a.test": `acme: {names: ["a.test"],`,
	} {
		files, _, err := parseInit(t, line).generateFiles()
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(files[0].text, want) {
			t.Errorf("%s: want %q in:\n%s", line, want, files[0].text)
		}
	}
}

func TestInitChecksTheSiteOfAPullZone(t *testing.T) {
	for _, site := range []string{"shop.test", "shop.test:8443", "[::1]:8443"} {
		c := parseInit(t, "edge init --host cdn.test --folder /a --pull-zone https://"+site)
		if got := recommendedCheckHost(t, c); got != site {
			t.Errorf("the check asks for %q, want %q", got, site)
		}
	}
}

func TestInitFolderForms(t *testing.T) {
	for folder, want := range map[string]string{
		"/a/*":         `"/a/*"`,
		"/a/b/, c":     `"/a/b/*", "/c/*"`,
		"/Büro/my art": `"/B%C3%BCro/my%20art/*"`,
		"/b%c3%bc/%7e": `"/b%C3%BC/~/*"`,
		"/@vite/a+b":   `"/@vite/a+b/*"`,
		"/art (old)":   `"/art%20(old)/*"`,
	} {
		c := parseInit(t, "edge init --pull-zone https://a.test --host cdn.test --folder '"+folder+"'")
		_, s, err := c.generateFiles()
		if err != nil {
			t.Errorf("%s: %v", folder, err)
		} else if s.Folders != want {
			t.Errorf("%s becomes %s, want %s", folder, s.Folders, want)
		}
	}
}

func TestInitRefusesAMalformedPullZone(t *testing.T) {
	const site, host, folder = " --pull-zone https://a.test", " --host cdn.test", " --folder /a"
	for args, want := range map[string]string{
		host + folder:     "needs --pull-zone",
		site + folder:     "needs --host",
		site + host:       "needs --folder",
		" --pull-zone ''": "needs --host",

		site + host + folder + " --origin http://b.test":   "remove --origin",
		host + folder + " --pull-zone a.test":              "must be https://",
		host + folder + " --pull-zone ftp://a.test":        "must be https://",
		host + folder + " --pull-zone https://me:x@a.test": "must be https://",
		host + folder + " --pull-zone https://a.test/blog": "without a path",
		site + folder + " --host https://cdn.test":         "without a scheme",
		site + folder + " --host cdn.test:8443":            "port",
		site + folder + " --host *":                        "wildcard",
		site + folder + " --host A.test":                   "the site itself",
		site + host + " --folder /*":                       "whole site",
		site + host + " --folder '/a /b'":                  "several folders",
		site + host + " --folder /a/*.css":                 "a folder's path",
		site + host + " --folder /a/%2e%2e":                "a folder's path",
		site + host + " --folder https://a.test/a":         "a folder's path",
		site + host + " --folder /${HOME}":                 "a folder's path",

		host + folder + " --pull-zone https://a.test/Blog/":             "--folder /Blog/a\n",
		host + " --pull-zone https://a.test/blog --folder blog/assets/": "--folder /blog/assets\n",
		host + folder + " --pull-zone https://a.test/?p=1":              "without a path\n",
		host + folder + " --pull-zone https://Bücher.example:8443/":     "Punycode, as xn--bcher-kva.example\n",
		site + folder + " --host cdn.bücher.example":                    "Punycode, as cdn.xn--bcher-kva.example\n",
	} {
		c := parseInit(t, "edge init"+args)
		err := c.run(io.Discard)
		coded, _ := errors.AsType[codedError](err)
		if coded.code != exitUsage || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), pullZoneExample) {
			t.Errorf("%s: %v; want a usage error with %q and an example", args, err, want)
		}
		if _, err := os.Stat(c.Dir); err == nil {
			t.Errorf("%s: created its directory, want nothing written", args)
		}
	}
}
