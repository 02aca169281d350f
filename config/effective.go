package config

import (
	"bufio"
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
)

// repeatedItemsMax is the length up to which Effective repeats a shared list of addresses, users or redirects.
const repeatedItemsMax = 100

// includeKey is not printed, because the entries of the included files are.
const includeKey = "include"

// A printer turns a configuration into YAML nodes.
type printer struct {
	*Config
	// anchors names the long lists that have been printed, by their address. If it is nil, each use is printed.
	anchors map[uintptr]string
}

// Effective returns the configuration as YAML, with defaults filled in and secrets masked. If nothing
// is masked, the output parses to the same configuration.
//
// Secrets are values read from a NAME_FILE variable's file, and values whose key or header name
// suggests credentials.
func (c *Config) Effective() ([]byte, error) {
	var out []byte
	lastKey := ""
	for key, part := range (printer{c, map[uintptr]string{}}).parts {
		block := &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{stringNode(key), part}}
		text, err := yaml.Dump(block, yaml.WithIndent(2), yaml.WithLineWidth(-1))
		if err != nil {
			return nil, fmt.Errorf("config: print: %w", err)
		}
		if key == lastKey {
			text = bytes.TrimPrefix(text, []byte(key+":\n"))
		}
		out, lastKey = append(out, text...), key
	}
	return out, nil
}

// parts yields the top-level keys with their values. It splits hosts, origins and streams into values
// with one element each, because encoding takes about a hundred times the memory of the text.
func (c printer) parts(yield func(key string, part *yaml.Node) bool) {
	for field, v := range reflect.ValueOf(c.Config).Elem().Fields() {
		more := true
		switch key, _ := yamlKey(field); {
		case key == "" || key == includeKey:
		case key == "hosts" && v.Len() > 0:
			for i := 0; more && i < v.Len(); i++ {
				host := c.explicitNode(joinPath(key, "["+strconv.Itoa(i)+"]"), v.Index(i))
				more = yield(key, &yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{host}})
			}
		case v.Kind() == reflect.Map && v.Len() > 0:
			for entry := range slices.Chunk(c.mapNode(key, v).Content, 2) {
				more = more && yield(key, &yaml.Node{Kind: yaml.MappingNode, Content: entry})
			}
		default:
			part := c.node(key, v)
			more = part == nil || yield(key, part)
		}
		if !more {
			return
		}
	}
}

// WriteJSON writes the same data as Effective, in JSON. It encodes one host at a time, so memory use
// does not grow with their number.
func (c *Config) WriteJSON(w io.Writer) error {
	out := bufio.NewWriterSize(w, 64<<10)
	all := reflect.ValueOf(c).Elem()
	p := printer{Config: c}
	separator := "{"
	for i := range all.NumField() {
		key, _ := yamlKey(all.Type().Field(i))
		value := all.Field(i)
		if key == "" || key == includeKey {
			continue
		}
		if value.Kind() == reflect.Slice && value.Len() > 0 {
			fmt.Fprintf(out, "%s\n  %q: [", separator, key)
			for j := range value.Len() {
				if j > 0 {
					out.WriteByte(',')
				}
				out.WriteString("\n    ")
				if err := writeNode(out, p.explicitNode(joinPath(key, "["+strconv.Itoa(j)+"]"), value.Index(j)), "    "); err != nil {
					return err
				}
			}
			out.WriteString("\n  ]")
		} else if node := p.node(key, value); node != nil {
			fmt.Fprintf(out, "%s\n  %q: ", separator, key)
			if err := writeNode(out, node, "  "); err != nil {
				return err
			}
		} else {
			continue
		}
		separator = ","
	}
	if separator == "{" {
		out.WriteByte('{')
	}
	out.WriteString("\n}\n")
	return out.Flush() // returns the first error of any write
}

func writeNode(w *bufio.Writer, n *yaml.Node, indent string) error {
	var value any
	if err := n.Load(&value); err != nil {
		return fmt.Errorf("config: print: %w", err)
	}
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetIndent(indent, "  ")
	enc.SetEscapeHTML(false)
	if err := enc.Encode(value); err != nil {
		return fmt.Errorf("config: print: %w", err)
	}
	_, err := w.Write(bytes.TrimSuffix(text.Bytes(), []byte{'\n'}))
	return err
}

// node returns the YAML node for v, or nil if v is unset, such as "", false or a nil list.
func (c printer) node(path string, v reflect.Value) *yaml.Node {
	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			return nil
		}
		return c.explicitNode(path, v.Elem())
	}
	switch v.Kind() {
	case reflect.Struct:
		return c.structNode(path, v)
	case reflect.Map:
		return c.mapNode(path, v)
	case reflect.Slice:
		if v.IsNil() {
			return nil
		}
		n := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
		if elem := v.Type().Elem().Kind(); v.Len() == 0 || elem == reflect.String {
			n.Style = yaml.FlowStyle
		}
		for i := range v.Len() {
			at := joinPath(path, "["+strconv.Itoa(i)+"]")
			n.Content = append(n.Content, c.explicitNode(at, v.Index(i)))
		}
		return n
	}
	if v.IsZero() && v.Type() != reflect.TypeFor[time.Duration]() {
		return nil
	}
	return c.scalarNode(path, v)
}

// explicitNode is like node, but also returns a node for a zero value.
func (c printer) explicitNode(path string, v reflect.Value) *yaml.Node {
	if n := c.node(path, v); n != nil {
		return n
	}
	return c.scalarNode(path, v)
}

func (c printer) structNode(path string, v reflect.Value) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"}
	for i := range v.NumField() {
		key, inline := yamlKey(v.Type().Field(i))
		switch {
		case inline:
			if inner := c.node(path, v.Field(i)); inner != nil {
				n.Content = append(n.Content, inner.Content...)
			}
		case key != "":
			if value := c.fieldNode(joinPath(path, key), v.Field(i)); value != nil {
				n.Content = append(n.Content, stringNode(key), value)
			}
		}
	}
	if n.Content == nil {
		return nil
	}
	return n
}

// fieldNode is like node, but gives a long list an anchor, and returns an alias for its later uses.
func (c printer) fieldNode(path string, v reflect.Value) *yaml.Node {
	if c.anchors == nil || !isList(v) || v.Len() <= repeatedItemsMax || !isLongList(path) {
		return c.node(path, v)
	}
	if name, printed := c.anchors[v.Pointer()]; printed {
		return &yaml.Node{Kind: yaml.AliasNode, Value: name}
	}
	n := c.node(path, v)
	n.Anchor = "list" + strconv.Itoa(len(c.anchors)+1)
	c.anchors[v.Pointer()] = n.Anchor
	return n
}

func (c printer) mapNode(path string, v reflect.Value) *yaml.Node {
	if v.Len() == 0 {
		return nil
	}
	keys := make(map[string]reflect.Value)
	for _, key := range v.MapKeys() {
		keys[key.String()] = v.MapIndex(key)
	}
	n := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		at := joinPath(path, key)
		n.Content = append(n.Content, stringNode(key), c.explicitNode(at, keys[key]))
	}
	return n
}

func (c printer) scalarNode(path string, v reflect.Value) *yaml.Node {
	if c.isSecret(path) || carriesCredentials(path) {
		return stringNode(mask)
	}
	if name, _, ok := cutSecretCondition(path, v.String()); ok {
		return stringNode(name + "=" + mask)
	}
	if v.Kind() == reflect.Struct {
		return &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Style: yaml.FlowStyle}
	}
	if m, ok := v.Interface().(encoding.TextMarshaler); ok {
		if b, err := m.MarshalText(); err == nil {
			return stringNode(string(b))
		}
	}
	switch value := v.Interface().(type) {
	case time.Duration:
		return stringNode(shortDuration(value))
	case bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: strconv.FormatBool(value)}
	case float64:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: strconv.FormatFloat(value, 'f', -1, 64)}
	case int:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!int", Value: strconv.Itoa(value)}
	}
	// A "$" is doubled, so that it is not expanded when this is read again.
	return stringNode(strings.ReplaceAll(v.String(), "$", "$$"))
}

func stringNode(s string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
}

// shortDuration formats a duration without trailing zero units: 5m instead of 5m0s.
func shortDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}
