package config

// The reference has an example for each key of hosts, origins and server. They are in testdata/examples.yaml.

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// keyExample is an entry of testdata/examples.yaml, which describes its fields.
type keyExample struct {
	To      string    `yaml:"to"`
	Write   yaml.Node `yaml:"write"`
	Warning string    `yaml:"warning"`
	Shows   []string  `yaml:"shows"`
}

// examplePlace is a block to which readers add examples.
type examplePlace struct{ path, name string }

var examplePlaces = []examplePlace{{"hosts[]", "a host"}, {"origins.NAME", "an origin"}, {"server", "`server`"}}

// exampleBase is the configuration to which the test adds each example.
const exampleBase = `
server: {http: [":80"], https: [":443"]}
origins:
  web: {url: "https://origin.example.com"}
  other: {url: "https://other.example.com"}
  files: {directory: .}
hosts: [{names: [www.example.com], origin: web}]
`

// exampleZones is added for the examples that get certificates through DNS.
const exampleZones = `dns:
  listen: [":53"]
  zones: [{name: example.com, name_servers: [ns.example.org]}, {name: acme.example.com, name_servers: [ns.example.org]}]
`

// exampleCluster is added for the example of an origin shield.
const exampleCluster = `node: fra-1
cluster: {listen: "192.0.2.1:7946", secrets: ["${NEW_SECRET}"], site: fra}
`

const exampleEnvironment = `ALICE_HASH={SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=
NEW_SECRET=0123456789abcdef0123456789abcdef
OLD_SECRET=fedcba9876543210fedcba9876543210
AWS_ACCESS_KEY_ID=AKIAEXAMPLE`

// readKeyExamples returns the examples by the path of their key.
func readKeyExamples(t *testing.T) map[string]keyExample {
	t.Helper()
	text, err := os.ReadFile("testdata/examples.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var examples map[string]keyExample
	if err := yaml.Load(text, &examples, yaml.WithKnownFields()); err != nil {
		t.Fatal(err)
	}
	return examples
}

// placeOf returns the place of a key's example, if the key is in a section with examples.
func placeOf(path string) (examplePlace, bool) {
	for _, place := range examplePlaces {
		if isBelow(path, place.path) {
			return place, true
		}
	}
	return examplePlace{}, false
}

// needsExample reports whether a key must have an example. A block with a table of its own has its examples there.
func (k key) needsExample() bool {
	_, hasPlace := placeOf(k.path())
	hasOwnTable := tableTitle(k.table) == k.path()
	return hasPlace && !k.inherited && !hasOwnTable
}

// lines returns a line of YAML for each top-level key of the example.
func (e keyExample) lines(t *testing.T) []string {
	var lines []string
	for pair := range slices.Chunk(e.Write.Content, 2) {
		block := yaml.Node{Kind: yaml.MappingNode, Content: pair}
		line, err := yaml.Dump(&block, yaml.WithLineWidth(-1))
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, strings.TrimSpace(string(line)))
	}
	return lines
}

// exampleTable returns the examples of a block's keys, or "" if it has none.
func exampleTable(t *testing.T, block string, all []key, examples map[string]keyExample) string {
	var rows strings.Builder
	var place examplePlace
	for _, k := range all {
		example, ok := examples[k.path()]
		if !ok || k.block != block {
			continue
		}
		place, _ = placeOf(k.path())
		caption := example.To + "."
		if example.Warning != "" {
			caption += " **" + example.Warning + "**"
		}
		fmt.Fprintf(&rows, "|`%s`|%s|`%s`|\n", k.name, caption, strings.Join(example.lines(t), "`<br>`"))
	}
	if rows.Len() == 0 {
		return ""
	}
	return fmt.Sprintf("|Key|Example|Add to %s|\n|---|---|---|\n%s\n", place.name, rows.String())
}

// withExample returns exampleBase with the lines that the reference shows, as a reader would add them.
func withExample(t *testing.T, place examplePlace, lines []string) []byte {
	t.Helper()
	example := strings.Join(lines, "\n")
	base := exampleBase
	if strings.Contains(example, "delegate:") || strings.Contains(example, "challenge:") {
		base += exampleZones
	}
	if strings.Contains(example, "shield:") {
		base += exampleCluster
	}
	file := parseYAML(t, []byte(base))
	block := nodeAtPath(file, place.path)
	added := parseYAML(t, []byte(example)).Content[0]
	for pair := range slices.Chunk(block.Content, 2) {
		name := pair[0].Value
		replaced := nodeAtPath(added, name) != nil || (name == "url" && nodeAtPath(added, "directory") != nil)
		if !replaced {
			added.Content = append(added.Content, pair...)
		}
	}
	*block = *added
	text, err := yaml.Dump(file)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// setsKey reports whether the example has a key, directly or in a route or rule.
func (e keyExample) setsKey(path string) bool {
	inRule := "rules[]." + strings.TrimPrefix(path, "redirects[].") // both have the same conditions
	return slices.ContainsFunc([]string{path, "routes[]." + path, inRule}, func(path string) bool {
		return nodeAtPath(&e.Write, path) != nil
	})
}

func TestEveryKeyHasAnExample(t *testing.T) {
	examples := readKeyExamples(t)
	t.Logf("%d keys have an example", len(examples))
	for _, k := range keys(nil) {
		if !k.needsExample() {
			continue
		}
		if examples[k.path()].To == "" {
			t.Errorf("want an example with a caption for %s in testdata/examples.yaml", k.path())
		}
		delete(examples, k.path())
	}
	for _, path := range slices.Sorted(maps.Keys(examples)) {
		t.Errorf("testdata/examples.yaml has %s, want only keys without a table of their own", path)
	}
}

// Each example sets its key, and loads without a warning, except that its files do not exist here.
func TestKeyExamplesLoad(t *testing.T) {
	for path, example := range readKeyExamples(t) {
		place, _ := placeOf(path)
		if !example.setsKey(strings.TrimPrefix(path, place.path+".")) {
			t.Errorf("the example of %s does not set that key", path)
		}
		c, err := Parse(path, withExample(t, place, example.lines(t)), environment(exampleEnvironment))
		if err != nil {
			t.Errorf("want a valid example: %v", err)
			continue
		}
		for _, warning := range c.Warnings() {
			if !strings.HasSuffix(warning.String(), "not found") {
				t.Errorf("%s: want no warning, got %v", path, warning)
			}
		}
	}
}
