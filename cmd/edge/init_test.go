package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"edgecdn/admin"
	"edgecdn/config"
	"edgecdn/dnsgeo"
)

// For each shape, init writes a valid configuration, and secrets that only their owner can read.
func TestInit(t *testing.T) {
	for shape, files := range map[string][]string{
		"single":     {"admin.token", "edge.yaml"},
		"cluster":    {"admin.token", "cluster.secret", "edge.yaml"},
		"kubernetes": {".gitignore", "admin.token", "cluster.secret", "edge.yaml", "kustomization.yaml"},
	} {
		t.Run(shape, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "new")
			c := &initCmd{Shape: shape, Dir: dir, Origin: "https://origin.example.com", Host: []string{"www.example.com"}, Site: "fra", Seed: []string{"192.0.2.10"}, Data: "/var/lib/edge", Base: "../base"}
			var out bytes.Buffer
			if err := c.run(&out); err != nil {
				t.Fatal(err)
			}
			var written []string
			entries, err := os.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				written = append(written, e.Name())
				if info, _ := e.Info(); strings.Contains("admin.token cluster.secret", e.Name()) && info.Mode().Perm() != 0o600 {
					t.Errorf("%s has mode %v", e.Name(), info.Mode())
				}
			}
			if strings.Join(written, " ") != strings.Join(files, " ") {
				t.Errorf("wrote %v, want %v", written, files)
			}
			text, err := os.ReadFile(filepath.Join(dir, "edge.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			cfg, err := config.Parse("edge.yaml", text, func(name string) (string, bool) {
				value, set := map[string]string{"EDGE_NODE": "worker-1"}[name]
				return value, set
			})
			if err != nil {
				t.Fatal(err)
			}
			// Resolvers cache a node's address for the TTL, and the name servers need time to learn of
			// the drain.
			dns := dnsgeo.Config{Zones: []dnsgeo.Zone{{Dynamic: []dnsgeo.Dynamic{{}}}}}.WithDefaults()
			if delay, ttl := cfg.Server.Limits.DrainDelay, *dns.Zones[0].Dynamic[0].TTL; delay <= ttl {
				t.Errorf("drain_delay is %v, but the default TTL is %v", delay, ttl)
			}
			if cfg.Admin.Listen != "127.0.0.1:8081" || cfg.Admin.Public {
				t.Errorf("the admin listener is open by default: %+v", cfg.Admin)
			}
			if strings.Contains(string(text), "<no value>") {
				t.Errorf("something is missing:\n%s", text)
			}
		})
	}
}

func TestInitNamesTheNode(t *testing.T) {
	machine, err := config.ShortHostname()
	if err != nil {
		t.Fatal(err)
	}
	for flags, want := range map[string]string{
		"--shape cluster":             "${EDGE_HOSTNAME}",
		"--shape cluster --site fra":  machine,
		"--shape cluster --node fra1": "fra1",
		"--shape single":              machine,
	} {
		c := parseInit(t, "edge init "+flags)
		_, s, err := c.generateFiles()
		if err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		steps := c.nextSteps(s)
		advisesCopy := strings.Contains(steps, "Copy these three files")
		if s.Node != want || advisesCopy != (want[0] == '$') {
			t.Errorf("%s: node %q, and %q; want %q, and a copy only of a variable", flags, s.Node, steps, want)
		}
	}
}

func TestInitOverwritesNothing(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "admin.token"), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &initCmd{Shape: "single", Dir: dir, Origin: "http://127.0.0.1:9000", Data: dir}
	if err := c.run(&bytes.Buffer{}); err == nil || !strings.Contains(err.Error(), "nothing was written") {
		t.Errorf("%v", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 1 {
		t.Errorf("%v, %v", entries, err)
	}
	c.Dir, c.Origin = filepath.Join(dir, "other"), "no URL"
	if err := c.run(&bytes.Buffer{}); err == nil || !strings.Contains(err.Error(), "origins.web.url") {
		t.Errorf("an origin that is none: %v", err)
	}
}

// A configuration for a non-root user needs no privileges, and the printed status command finds the
// token.
func TestInitForAnOrdinaryUser(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "my site")
	c := &initCmd{Shape: "single", Dir: dir, Origin: "http://127.0.0.1:9000", euid: 1000}
	var out bytes.Buffer
	if err := c.run(&out); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(filepath.Join(dir, "edge.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Data != filepath.Join(dir, "data") || cfg.Server.HTTP[0] != ":8080" || cfg.Server.HTTPS[0] != ":8443" {
		t.Errorf("data %s, listeners %v %v", cfg.Data, cfg.Server.HTTP, cfg.Server.HTTPS)
	}
	written, err := admin.ReadToken(filepath.Join(dir, "admin.token"))
	if err != nil {
		t.Fatal(err)
	}
	_, printed, _ := strings.Cut(out.String(), "another terminal:")
	args := shellWords(strings.TrimPrefix(strings.TrimSpace(printed), "edge "))
	var cli cli
	if _, err := kong.Must(&cli, kong.Name("edge")).Parse(args); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	if tokens, err := cli.Status.tokens(); err != nil || !slices.Equal(tokens, []string{written}) {
		t.Errorf("%q finds %d tokens, %v", args, len(tokens), err)
	}
}

// Each commented-out example in the generated edge.yaml is valid when uncommented.
func TestInitExamples(t *testing.T) {
	c := &initCmd{Shape: "cluster", Dir: t.TempDir(), Origin: "http://127.0.0.1:9000", Host: []string{"*.example.com", "www.example.com"}, Site: "fra"}
	files, _, err := c.generateFiles()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(files[0].text, "\n")
	examples := 0
	for i, line := range lines {
		indent, first, ok := strings.Cut(line, "#: ")
		if !ok || strings.HasPrefix(first, " ") {
			continue
		}
		examples++
		text := slices.Clone(lines)
		text[i] = indent + first
		for j := i + 1; strings.HasPrefix(lines[j], indent+"#:  "); j++ {
			text[j] = indent + strings.TrimPrefix(lines[j], indent+"#: ")
		}
		if _, err := config.Parse("edge.yaml", []byte(strings.Join(text, "\n")), func(string) (string, bool) { return "", false }); err != nil {
			t.Errorf("%s: %v", first, err)
		}
	}
	if examples < 4 {
		t.Errorf("%d examples were found", examples)
	}
}

func TestInitFilesCanBeMoved(t *testing.T) {
	c := &initCmd{Shape: "cluster", Dir: filepath.Join(t.TempDir(), "new"), Origin: "http://127.0.0.1:9000", Site: "fra"}
	if err := c.run(&bytes.Buffer{}); err != nil {
		t.Fatal(err)
	}
	moved := filepath.Join(t.TempDir(), "etc")
	if err := os.Rename(c.Dir, moved); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(filepath.Join(moved, "edge.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Cluster.SecretFile != filepath.Join(moved, "cluster.secret") {
		t.Errorf("secret_file is %s", cfg.Cluster.SecretFile)
	}
	if scopes := cfg.Admin.Tokens[0].Scopes; !slices.Contains(scopes, string(admin.ScopePreload)) {
		t.Errorf("the token cannot preload: %v", scopes)
	}
}

// recommendedCheckHost enables the health check that c's file recommends, and returns its Host.
func recommendedCheckHost(t *testing.T, c *initCmd) string {
	t.Helper()
	files, _, err := c.generateFiles()
	if err != nil {
		t.Fatal(err)
	}
	advice := regexp.MustCompile(`health: \{.*`).FindString(files[0].text)
	text := strings.Replace(files[0].text, "web: {", "web: {"+advice+", ", 1)
	cfg, err := config.Parse("edge.yaml", []byte(text), func(string) (string, bool) { return "", false })
	if err != nil {
		t.Fatal(err)
	}
	return cfg.Origins["web"].Pool.Health.Host
}

// With another Host than that of visitors, the check could pass on the origin's default site.
func TestInitRecommendsACheckOfTheSite(t *testing.T) {
	for hosts, want := range map[string]string{
		"shop.test blog.test":   "shop.test",
		"*.shop.test shop.test": "shop.test",
		"[2001:db8::1]":         "[2001:db8::1]",
		"":                      "www.example.com",
	} {
		c := &initCmd{Shape: "single", Origin: "http://127.0.0.1:9000", Host: strings.Fields(hosts)}
		if got := recommendedCheckHost(t, c); got != want {
			t.Errorf("hosts %q: the check asks for %q, want %q", hosts, got, want)
		}
	}
}
