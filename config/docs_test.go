package config

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"edgecdn/internal/testlevel"
	"edgecdn/internal/unit"
	"edgecdn/request/route"
)

const (
	referenceFile = "../docs/reference/configuration.md"
	exampleFile   = "../deploy/edge.yaml"
	beginKeys     = "<!-- keys: written by go test ./config -update -->\n"
	endKeys       = "<!-- end of keys -->\n"
)

// key is one key of the configuration. In its paths, "[]" stands for any index and "NAME" for any map key.
type key struct {
	block, name string
	field       string // the Go field, as named in the reflector's comment map
	comment     string
	typ         reflect.Type
	required    bool
	inherited   bool   // a key of routes, already described under hosts
	table       string // for a block: the path whose table lists its keys
}

func (k key) path() string { return joinPath(k.block, k.name) }

// elementPathAndType returns the path and type of the items in a list or map. Other types are returned
// unchanged, without pointers.
func elementPathAndType(at string, typ reflect.Type) (string, reflect.Type) {
	for {
		switch typ.Kind() {
		case reflect.Pointer:
			typ = typ.Elem()
		case reflect.Slice:
			at, typ = at+"[]", typ.Elem()
		case reflect.Map:
			at, typ = at+".NAME", typ.Elem()
		default:
			return at, typ
		}
	}
}

// sections is the order of the top-level keys in the reference. Unlisted keys come first.
var sections = []string{"hosts", "origins", "server", "store", "publish", "cluster", "dns", "streams", "admin", "notify", "log"}

// keys lists all keys. A block type that is used twice is expanded only the first time.
func keys(comments map[string]string) []key {
	listed := make(map[reflect.Type]string)
	var all []key
	var walk func(at string, typ reflect.Type)
	walk = func(at string, typ reflect.Type) {
		fields := slices.Collect(typ.Fields())
		if at == "" {
			slices.SortStableFunc(fields, func(a, b reflect.StructField) int {
				return slices.Index(sections, a.Tag.Get("yaml")) - slices.Index(sections, b.Tag.Get("yaml"))
			})
		}
		policy := typ == reflect.TypeFor[route.Policy]()
		for _, f := range fields {
			name, inline := yamlKey(f)
			if inline && !(f.Type == reflect.TypeFor[route.Policy]() && at == "hosts[].rules[]") {
				listed[f.Type] = at
				walk(at, f.Type)
			}
			if name == "" {
				continue
			}
			k := key{block: at, name: name, typ: f.Type, field: typ.PkgPath() + "." + typ.Name() + "." + f.Name}
			k.comment, k.inherited = comments[k.field], policy && at != "hosts[]"
			k.required = slices.Contains(requiredKeys[filepath.Base(typ.PkgPath())+"."+typ.Name()], name)
			inner, item := elementPathAndType(k.path(), f.Type)
			first := item.Kind() == reflect.Struct && listed[item] == ""
			if first {
				listed[item] = inner
			}
			k.table = listed[item]
			all = append(all, k)
			if first {
				walk(inner, item)
			}
		}
	}
	walk("", reflect.TypeFor[Config]())
	return all
}

// typeDisplayName returns the name of a type, as explained under "Types" in the reference.
func typeDisplayName(typ reflect.Type) string {
	switch {
	case typ == reflect.TypeFor[time.Duration]():
		return "duration"
	case typ == reflect.TypeFor[unit.Bytes]():
		return "size"
	case typ == reflect.TypeFor[unit.Rate]():
		return "rate"
	}
	switch typ.Kind() {
	case reflect.Pointer:
		return typeDisplayName(typ.Elem())
	case reflect.Struct:
		return "block"
	case reflect.Slice:
		return typeDisplayName(typ.Elem()) + " list"
	case reflect.Map:
		return typeDisplayName(typ.Elem()) + " map"
	case reflect.Bool:
		return "boolean"
	case reflect.Int:
		return "integer"
	case reflect.Float64:
		return "number"
	}
	return typ.Kind().String()
}

// findNode returns the node at a key path. In a list or map, it takes the first item that has the rest
// of the path.
func findNode(n *yaml.Node, at []string) *yaml.Node {
	if n.Kind == yaml.DocumentNode {
		return findNode(n.Content[0], at)
	}
	if len(at) == 0 {
		return n
	}
	for i, item := range n.Content {
		var found *yaml.Node
		switch {
		case n.Kind == yaml.SequenceNode && at[0] == "[]":
			found = findNode(item, at[1:])
		case n.Kind == yaml.MappingNode && i%2 == 0 && (item.Value == at[0] || at[0] == "NAME"):
			found = findNode(n.Content[i+1], at[1:])
		}
		if found != nil {
			return found
		}
	}
	return nil
}

func nodeAtPath(n *yaml.Node, path string) *yaml.Node {
	return findNode(n, strings.Split(strings.ReplaceAll(path, "[]", ".[]"), "."))
}

func parseYAML(t *testing.T, text []byte) *yaml.Node {
	t.Helper()
	var n yaml.Node
	if err := yaml.Load(text, &n); err != nil {
		t.Fatal(err)
	}
	return &n
}

// oneLineYAML returns a node as one line of YAML, or "" if it is nil or in block style.
func oneLineYAML(t *testing.T, n *yaml.Node) string {
	t.Helper()
	if n == nil || n.Kind == yaml.MappingNode && n.Style&yaml.FlowStyle == 0 ||
		n.Kind == yaml.SequenceNode && (n.Style&yaml.FlowStyle == 0) {
		return ""
	}
	out, err := yaml.Dump(n, yaml.WithLineWidth(-1))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// generateReference returns a table of keys for each block, and its examples.
func generateReference(t *testing.T) []byte {
	text, err := os.ReadFile("testdata/every-key.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Parse("every-key.yaml", text, environment("")); err != nil {
		t.Error(err)
	}
	everyKey, defaults := parseYAML(t, text), parseYAML(t, defaultsOf(t))
	var blocks []string
	rows := make(map[string]string)
	all := keys(reflector(t).CommentMap)
	for _, k := range all {
		if nodeAtPath(everyKey, k.path()) == nil {
			t.Errorf("testdata/every-key.yaml has no %s", k.path())
		}
		if k.inherited {
			continue
		}
		if rows[k.block] == "" {
			blocks = append(blocks, k.block)
		}
		rows[k.block] += referenceRow(t, k, all, oneLineYAML(t, nodeAtPath(defaults, k.path())))
	}
	examples := readKeyExamples(t)
	var out bytes.Buffer
	for _, block := range blocks {
		if block != "" {
			level := "###"
			if strings.Contains(tableTitle(block), ".") {
				level = "####"
			}
			fmt.Fprintf(&out, "%s `%s`\n\n", level, tableTitle(block))
			fmt.Fprintf(&out, "Guide: %s\n\n", guideLink(t, tableTitle(block)))
		}
		fmt.Fprintf(&out, "|Key|Type|Default|Reloadable|Description|\n|---|---|---|---|---|\n%s\n", rows[block])
		if text := blockConfigurations[tableTitle(block)]; text != "" {
			fmt.Fprintf(&out, "```yaml\n%s```\n\n", text)
		}
		out.WriteString(exampleTable(t, block, all, examples))
	}
	return out.Bytes()
}

var (
	// A description ends with its default, if it states one.
	defaultSentence = regexp.MustCompile(` Default:? (.+)\.$`)
	// A default is formatted as code if it is one word, a list or a quoted string, and not in
	// defaultWords.
	literalDefaultPattern = regexp.MustCompile(`^([^ ]+|\[.*\]|".*")$`)
	defaultWords          = []string{"all", "none", "never", "unlimited", "disabled"}
	goNamePattern         = regexp.MustCompile(`^[A-Z][a-z]{2,}[A-Z]`)
)

// referenceRow returns the table row of a key. actual is its value in a minimal configuration, if it
// has one.
func referenceRow(t *testing.T, k key, all []key, actual string) string {
	if k.comment == "" || goNamePattern.MatchString(k.comment) {
		t.Errorf("%s needs a comment for operators, without Go names: editors show it as a tooltip", k.path())
	}
	text, value := k.comment, actual
	if match := defaultSentence.FindStringSubmatch(text); match != nil {
		text, value = strings.TrimSuffix(text, match[0]), match[1]
		if actual != "" && !strings.Contains(value, actual) && !strings.Contains(actual, value) && !sameDuration(value, actual) {
			t.Errorf("%s: its comment says that the default is %s, but it is %s", k.path(), value, actual)
		}
	}
	typ := typeDisplayName(k.typ)
	switch {
	case k.required:
		value = "required"
	case value == "" && typ == "boolean":
		value = "`false`"
	case literalDefaultPattern.MatchString(value) && (!slices.Contains(defaultWords, value) || strings.Contains(text, "`"+value+"`")):
		value = "`" + value + "`"
	}
	if k.table != "" {
		typ = fmt.Sprintf("[%s](#%s)", typ, strings.NewReplacer(".", "", "[]", "").Replace(strings.ToLower(tableTitle(k.table))))
	}
	return fmt.Sprintf("|`%s`|%s|%s|%s|%s|\n", k.name, typ, value, reloadableColumn(k, all), text)
}

// tableTitle returns the heading of a block's table.
func tableTitle(block string) string {
	return strings.TrimSuffix(strings.TrimSuffix(block, "[]"), ".NAME")
}

// defaultsOf returns the effective values of a minimal configuration.
func defaultsOf(t *testing.T) []byte {
	text := `server: {http: [":80"]}
origins: {web: {url: "http://127.0.0.1:9000"}}
hosts: [{names: ["*"], origin: web, redirects: [{to: "https://{host}{target}"}], cache: {freshness: [{lifetime: 1s}]}}]
`
	c, err := Parse("least", []byte(text), environment(""))
	if err != nil {
		t.Fatal(err)
	}
	l := &c.Server.Limits // these depend on the machine, so omit them
	l.Connections, l.Handlers, l.Lasting, l.Handshakes, l.HandshakeRate = 0, 0, 0, 0, 0
	full, err := c.Effective()
	if err != nil {
		t.Fatal(err)
	}
	explicit := []string{`http: [':80']`, `url: http://127.0.0.1:9000`, `names: ['*']`, `to: https://{host}{target}`, `lifetime: 1s`, `origin: web`}
	var out []string
	for line := range strings.Lines(string(full)) {
		// Values that were set explicitly are not defaults.
		if !slices.ContainsFunc(explicit, func(s string) bool { return strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line), "- ")) == s }) {
			out = append(out, line)
		} else if indent, _, ok := strings.Cut(line, "- "); ok {
			out = append(out, indent+"- said: true\n")
		}
	}
	return []byte(strings.Join(out, ""))
}

func sameDuration(comment, value string) bool {
	a, errA := time.ParseDuration(comment)
	b, errB := time.ParseDuration(value)
	return errA == nil && errB == nil && a == b
}

func isBelow(path, block string) bool {
	return strings.HasPrefix(path, block+".") || strings.HasPrefix(path, block+"[")
}

// The reference has a row for each key.
func TestReferenceIsFresh(t *testing.T) {
	testlevel.SkipRace(t)
	text, err := os.ReadFile(referenceFile)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(text), beginKeys)
	_, after, ok2 := strings.Cut(rest, endKeys)
	if !ok || !ok2 {
		t.Fatalf("%s has no place for the keys", referenceFile)
	}
	checkGenerated(t, referenceFile, []byte(before+beginKeys+"\n"+string(generateReference(t))+endKeys+after))
}

// Whole configurations in the reference are valid, or produce the errors shown.
func TestReferenceExamples(t *testing.T) {
	text, err := os.ReadFile(referenceFile)
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```\n(?:\n```text\n(.*?)```\n)?").FindAllStringSubmatch(string(text), -1)
	if len(blocks) < 3 {
		t.Fatalf("%d examples", len(blocks))
	}
	for _, block := range blocks {
		env := environment("ORIGIN=http://127.0.0.1:9000\nAPI_KEY=k\nCLUSTER_SECRET=0123456789abcdef")
		_, err := Parse("edge.yaml", []byte(block[1]), env)
		if want := strings.TrimSpace(block[2]); err == nil && want != "" || err != nil && err.Error() != want {
			t.Errorf("%s\n%v, want %s", block[1], err, want)
		}
	}
}

// The files that newcomers see first are complete, and cause no warning.
func TestFirstFilesLoad(t *testing.T) {
	for _, page := range []string{"../README.md", "../docs/guides/edge-yaml.md"} {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		_, file, _ := strings.Cut(string(text), "```yaml\n")
		file, _, _ = strings.Cut(file, "```")
		c, err := Parse(page, []byte(file), environment(""))
		if err != nil {
			t.Errorf("want a whole configuration: %v", err)
		} else if len(c.Warnings()) > 0 {
			t.Errorf("want no warning, got %v", c.Warnings())
		}
	}
}

func TestDeployedExample(t *testing.T) {
	text, err := os.ReadFile(exampleFile)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Parse(exampleFile, text, environment("")); err != nil {
		t.Error(err)
	}
	// The commented-out settings must also be valid when they are enabled.
	bare := regexp.MustCompile(`(?m)^(\s*)#: `).ReplaceAll(text, []byte("$1"))
	if bytes.Equal(bare, text) {
		t.Fatal("nothing is commented out")
	}
	if _, err := Parse(exampleFile, bare, environment("")); err != nil {
		t.Errorf("without the comments: %v", err)
	}
}

// YAML examples in the documentation must use existing keys and values of the right type. They are not
// validated further, because most are fragments.
func TestDocumentsShowRealKeys(t *testing.T) {
	files, err := filepath.Glob("../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, file := range append(files, "../README.md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, block := range regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$").FindAllSubmatch(text, -1) {
			if bytes.HasPrefix(block[1], []byte("# sites/")) || bytes.HasPrefix(block[1], []byte("# tests/")) {
				continue // they need the page's other files, and TestManySitesGuide uses them
			}
			if bytes.HasPrefix(block[1], []byte("scrape_configs:")) || bytes.Contains(block[1], []byte("ansible_host:")) ||
				bytes.Contains(block[1], []byte("htp:")) || bytes.HasPrefix(block[1], []byte("# in kustomization.yaml")) {
				continue // files of Prometheus, Ansible and kustomize, and the example of errors
			}
			n++
			d := newDecoder(file, func(name string) (string, bool) { return "1", !strings.HasSuffix(name, "_FILE") })
			d.decodeDocument(block[1], new(Config))
			if err := d.err(); err != nil {
				t.Errorf("%v\nin\n%s", err, block[1])
			}
		}
	}
	if n < 5 {
		t.Errorf("%d configurations were found: the test looks in the wrong place", n)
	}
}
