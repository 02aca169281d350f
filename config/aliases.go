package config

// aliases.go decodes a list or map once for all its YAML aliases. They get the same slice or map, so nothing may change
// a decoded one in place. Package route recognises them, and compiles them once too where it can.

import (
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// isLongList reports whether a key holds addresses, users or redirects. These can have thousands of items, and no part
// of their compiled form belongs to a host. So only their first use counts toward valuesMax.
func isLongList(path string) bool {
	keys := [...]string{
		".access.allow", ".access.deny", ".purge_from", ".when.clients", ".when.not.clients", ".access.users", ".redirects",
	}
	return slices.ContainsFunc(keys[:], func(key string) bool { return strings.HasSuffix(path, key) })
}

func isList(v reflect.Value) bool { return v.Kind() == reflect.Slice || v.Kind() == reflect.Map }

// A nodeUse is a node under certain keys, such as "hosts.routes". They decide which values are secrets or file names.
type nodeUse struct {
	node *yaml.Node
	keys string
	typ  reflect.Type
}

// A decodedNode is the result of a node's first use.
type decodedNode struct {
	value        reflect.Value
	path         string
	valueCount   int // what each later use counts toward valuesMax
	variableUses []variableUse
}

// decodeOnce calls decode for a list or map, unless an earlier use of n has given a result.
func (d *decoder) decodeOnce(n *yaml.Node, path string, out reflect.Value, decode func(*yaml.Node, string, reflect.Value)) {
	use := nodeUse{n, strings.Join(d.keys, "."), out.Type()}
	if first, known := d.decoded[use]; known {
		out.Set(first.value)
		d.firstUses[path] = first.path
		d.countValues(first.valueCount, n, path)
		for _, use := range first.variableUses {
			use.site = d.site
			use.key = path + strings.TrimPrefix(use.key, first.path)
			d.variableUses = append(d.variableUses, use)
		}
		return
	}
	problemsBefore := len(d.problems) + d.omittedProblems
	countBefore := d.valueCount - d.longListValueCount
	usesBefore := len(d.variableUses)
	decode(n, path, out)
	count := d.valueCount - d.longListValueCount - countBefore
	if isLongList(path) {
		d.longListValueCount += count
		count = 0
	}
	if len(d.problems)+d.omittedProblems == problemsBefore { // each use must mark its own failed paths
		d.decoded[use] = decodedNode{reflect.ValueOf(out.Interface()), path, count, d.variableUses[usesBefore:]}
	}
}

// fileMap tells where the keys of a configuration are written, and which values came from secret files.
// Inside a list or map, it has only the paths of the first use.
type fileMap struct {
	files       sourceFiles
	lineByPath  map[string]int
	secretPaths map[string]bool
	firstUses   map[string]string // the path of the first use of a list or map, by that of each later one
}

// line returns the line of a key, or 0 if it is not in the file.
func (m *fileMap) line(path string) int { return m.lineByPath[m.firstUse(path)] }

// nearestLine returns the line of a key, or of the nearest enclosing key that is in the file.
func (m *fileMap) nearestLine(path string) (line int) {
	for at := path; line == 0 && at != ""; at = parentPath(at) {
		line = m.line(at)
	}
	return line
}

func (m *fileMap) isSecret(path string) bool { return m.secretPaths[m.firstUse(path)] }

// firstUse returns the path under which a key was decoded.
func (m *fileMap) firstUse(path string) string {
	written := path
	for written != "" && m.lineByPath[written] == 0 {
		written = parentPath(written)
	}
	first, isRepeated := m.firstUses[written]
	if written == path || !isRepeated {
		return path
	}
	return m.firstUse(first + path[len(written):])
}
