package config

// include.go reads the files that include names, and adds their origins, hosts and tokens to the configuration.

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"edgecdn/origin"
)

// includedFilesMax limits the included files. With the main file, they must also fit in fileBytesMax.
const includedFilesMax = 10_000

// matchFiles returns the files that a pattern names, sorted. A relative pattern starts beside mainFile.
func matchFiles(mainFile, pattern string) ([]string, error) {
	const wildcards = `*?[`
	folder, name := filepath.Split(pattern)
	if _, err := filepath.Match(name, ""); err != nil || name == "" || strings.ContainsAny(folder, wildcards) {
		return nil, fmt.Errorf("%q is not a valid pattern: use wildcards only in the file's name, as in sites/*.yaml", pattern)
	}
	if !filepath.IsAbs(folder) {
		folder = filepath.Join(filepath.Dir(mainFile), folder)
	}
	if !strings.ContainsAny(name, wildcards) {
		return []string{filepath.Join(folder, name)}, nil
	}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, fmt.Errorf("cannot read the folder: %w", err)
	}
	var files []string
	for _, entry := range entries {
		matches, _ := filepath.Match(name, entry.Name()) // the pattern is valid
		if matches && !strings.HasPrefix(entry.Name(), ".") {
			files = append(files, filepath.Join(folder, entry.Name()))
		}
	}
	return files, nil
}

// readIncludedFile refuses a pipe or a device, which could block the reload for ever.
func readIncludedFile(name string) ([]byte, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a file", name)
	}
	return readConfigFile(name)
}

// includeFiles adds the files of c.Include to c. If one of them cannot be used, it aborts the decoding: whatever
// refers to that file's entries would give misleading errors.
func (d *decoder) includeFiles(c *Config, mainBytes int) {
	c.includedDigests = map[string][sha256.Size]byte{}
	bytesLeft := fileBytesMax - mainBytes
	complete := true
	fail := func(path string, err error) {
		complete = false
		d.causes = append(d.causes, err)
		d.add(Problem{Line: d.line(path), Path: path, Text: err.Error()})
	}
	for i, pattern := range c.Include {
		path := "include[" + strconv.Itoa(i) + "]"
		if d.failedPaths[path] {
			complete = false
			continue
		}
		names, err := matchFiles(d.fileName, pattern)
		if err != nil {
			fail(path, err)
		} else if len(names) == 0 {
			if others, _ := matchFiles(d.fileName, filepath.Join(filepath.Dir(pattern), "*")); others != nil {
				d.warn(path, fmt.Sprintf("%q matches no file, not even %s", pattern, others[0]))
			}
		}
		for _, name := range names {
			if _, known := c.includedDigests[name]; known || d.aborted {
				continue
			}
			data, err := readIncludedFile(name)
			bytesLeft -= len(data)
			c.includedDigests[name] = sha256.Sum256(data)
			switch {
			case len(c.includedDigests) > includedFilesMax:
				fail(path, fmt.Errorf("too many files: the limit is %d", includedFilesMax))
				d.aborted = true
			case bytesLeft < 0:
				fail(path, fmt.Errorf("with %s, the files are larger than %d MiB together", name, fileBytesMax>>20))
				d.aborted = true
			case err != nil:
				fail(path, err)
			case !d.includeFile(c, name, data):
				complete = false
			}
		}
	}
	d.aborted = d.aborted || !complete || d.failedPaths["include"]
}

// includeFile reports whether the file is a YAML document with a block of keys.
func (d *decoder) includeFile(c *Config, name string, data []byte) bool {
	d.files = append(d.files, sourceFile{name, len(d.lines), len(c.Hosts), len(c.Admin.Tokens)})
	root := d.parseDocument(data, &anchorScope{outer: d.mainAnchors}, "is empty: add a site, or delete the file")
	if root == nil {
		return false
	}
	for key, value := range d.pairs(root, "", map[string]int{}) {
		switch {
		case isAnchorHolder(key.Value):
		case key.Value == "origins":
			d.includeOrigins(c, value)
		case key.Value == "hosts":
			d.includeItems(value, "hosts", reflect.ValueOf(&c.Hosts).Elem())
		case key.Value == "admin":
			d.includeTokens(c, value)
		default:
			d.refuseIncludedKey(key, key.Value)
		}
	}
	return true
}

func (d *decoder) refuseIncludedKey(key *yaml.Node, path string) {
	text := "is not allowed here: an included file may have only origins, hosts and admin.tokens"
	d.add(Problem{Line: key.Line, Path: path, Text: text})
}

// blockOf returns the block or list that a section of an included file holds, or nil if it holds none.
func (d *decoder) blockOf(n *yaml.Node, path string, kind yaml.Kind) *yaml.Node {
	line := n.Line
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if isNull(n) || !d.expectKind(n, line, path, kind) {
		return nil
	}
	return n
}

func (d *decoder) includeOrigins(c *Config, n *yaml.Node) {
	if n = d.blockOf(n, "origins", yaml.MappingNode); n == nil {
		return
	}
	if c.Origins == nil {
		c.Origins = map[string]origin.Config{}
	}
	d.keys = []string{"origins"}
	for key, value := range d.pairs(n, "origins", map[string]int{}) {
		at := joinPath("origins", key.Value)
		if _, taken := c.Origins[key.Value]; taken {
			text := fmt.Sprintf("is already defined at %s: rename one", d.files.position(d.lineByPath[at]))
			d.add(Problem{Line: key.Line, Path: at, Text: text})
			continue
		}
		d.lineByPath[at] = key.Line
		var o origin.Config
		d.decode(value, at, reflect.ValueOf(&o).Elem())
		c.Origins[key.Value] = o
	}
}

func (d *decoder) includeTokens(c *Config, n *yaml.Node) {
	if n = d.blockOf(n, "admin", yaml.MappingNode); n == nil {
		return
	}
	for key, value := range d.pairs(n, "admin", map[string]int{}) {
		if key.Value == "tokens" {
			d.includeItems(value, "admin.tokens", reflect.ValueOf(&c.Admin.Tokens).Elem())
		} else {
			d.refuseIncludedKey(key, joinPath("admin", key.Value))
		}
	}
}

// includeItems appends the items of n to the list at path.
func (d *decoder) includeItems(n *yaml.Node, path string, list reflect.Value) {
	if n = d.blockOf(n, path, yaml.SequenceNode); n != nil {
		d.keys = strings.Split(path, ".")
		d.appendItems(n, path, list)
	}
}

// isAnchorHolder reports whether a top-level key is only a place for anchors, as in Docker Compose.
func isAnchorHolder(key string) bool { return strings.HasPrefix(key, "x-") }

// anchorScope is the YAML library's store of anchors for one file. An included file sees those of the main file too.
type anchorScope struct{ own, outer map[string]*yaml.Node }

// NewAliasDataContext implements yaml.AliasDataPlugin.
func (s *anchorScope) NewAliasDataContext(yaml.AliasDataServices) (yaml.AliasDataContext, error) {
	s.own = map[string]*yaml.Node{}
	return s, nil
}

// BeginDocument implements yaml.AliasDataContext.
func (s *anchorScope) BeginDocument() error { return nil }

// EndDocument implements yaml.AliasDataContext.
func (s *anchorScope) EndDocument() error { return nil }

// DefineAnchor implements yaml.AliasDataContext.
func (s *anchorScope) DefineAnchor(name string, n *yaml.Node) error {
	s.own[name] = n
	return nil
}

// ResolveAlias implements yaml.AliasDataContext.
func (s *anchorScope) ResolveAlias(name string) (*yaml.Node, bool, error) {
	n := cmp.Or(s.own[name], s.outer[name])
	return n, n != nil, nil
}
