package node

// The examples of the configuration reference do what their captions say.

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// keyExample is an entry of config/testdata/examples.yaml, which describes its fields.
type keyExample struct {
	Write map[string]any `yaml:"write"`
	Shows []string       `yaml:"shows"`
}

// readKeyExamples returns the examples by the path of their key.
func readKeyExamples(t *testing.T) map[string]keyExample {
	t.Helper()
	text, err := os.ReadFile("../config/testdata/examples.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var examples map[string]keyExample
	if err := yaml.Load(text, &examples); err != nil {
		t.Fatal(err)
	}
	return examples
}

// exampleSites collects the hosts and origins of one node, with a domain for each example.
type exampleSites struct {
	t              *testing.T
	web            string // the URL of the main origin
	hosts, origins string
}

// add adds the site www.DOMAIN, with the keys of an example for the key at path.
func (s *exampleSites) add(domain, path string, keys map[string]any) {
	name := strings.ReplaceAll(domain, ".", "-")
	host := map[string]any{"names": []string{"www.example.com"}, "origin": name}
	origin := map[string]any{}
	if strings.HasPrefix(path, "hosts") {
		maps.Copy(host, keys)
	} else {
		maps.Copy(origin, keys)
	}
	if origin["directory"] == nil {
		origin["url"] = s.web
	}
	s.hosts += "  -\n" + strings.ReplaceAll(s.indented(host), "example.com", domain)
	s.origins += "  " + name + ":\n" + s.indented(origin)
}

func (s *exampleSites) indented(keys map[string]any) string {
	text, err := yaml.Dump(keys)
	if err != nil {
		s.t.Fatal(err)
	}
	var indented strings.Builder
	for line := range strings.Lines(string(text)) {
		indented.WriteString("    " + line)
	}
	return indented.String()
}

// start starts the node, with the other origins, the files and the variables that the examples name.
func (s *exampleSites) start() *ruleSite {
	const secret = "example-secret-of-the-links"
	s.t.Setenv("ALICE_HASH", aliceHash)
	s.t.Setenv("NEW_SECRET", secret)
	s.t.Setenv("OLD_SECRET", "old-"+secret)
	other := startScriptedOrigin(s.t, "other")
	origins := fmt.Sprintf("origins:\n  other: {url: %q}\n  files: {directory: /var/www}\n", other) + s.origins
	text := origins + "hosts:\n" + s.hosts
	// startRuleSite would take the API of X-API-Key for a placeholder.
	localize := strings.NewReplacer("/var/www", "DIR/www", "/etc/edge", "DIR", "X-API-Key", "X-Api-Key")
	return startRuleSite(s.t, localize.Replace(text),
		"www/404.html", "www/sorry.html", "www/robots.txt", "www/default.htm", "www/.env",
		"htpasswd=alice:"+aliceHash, "links.secret="+secret)
}

// requests returns an example's requests for a domain. ALICE stands for her credentials, ORIGIN for
// the origin's URL, and LONG for a text that makes the response worth compressing.
func (s *exampleSites) requests(example keyExample, domain string) []string {
	placeholders := strings.NewReplacer("example.com", domain, " | Authorization: ALICE", aliceAuthHeader,
		"ORIGIN", s.web, "LONG", strings.Repeat("a", 1500))
	var lines []string
	for _, line := range example.Shows {
		lines = append(lines, placeholders.Replace(line))
	}
	return lines
}

func TestKeyExamplesHaveTheirEffect(t *testing.T) {
	examples := readKeyExamples(t)
	maps.DeleteFunc(examples, func(_ string, example keyExample) bool { return example.Shows == nil })
	paths := slices.Sorted(maps.Keys(examples))
	t.Logf("%d examples have requests", len(paths))
	sites := &exampleSites{t: t, web: startScriptedOrigin(t, "web")}
	for i, path := range paths {
		sites.add(fmt.Sprintf("with%d.test", i), path, examples[path].Write)
		sites.add(fmt.Sprintf("without%d.test", i), path, nil)
	}
	s := sites.start()
	for i, path := range paths {
		domain := fmt.Sprintf("with%d.test", i)
		for _, problem := range s.mismatches("www."+domain, sites.requests(examples[path], domain)) {
			t.Errorf("%s: %s", path, problem)
		}
		domain = fmt.Sprintf("without%d.test", i)
		if s.mismatches("www."+domain, sites.requests(examples[path], domain)) == nil {
			t.Errorf("%s: the requests pass without the example, want some that show its effect", path)
		}
	}
}
