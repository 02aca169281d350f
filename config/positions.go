package config

// positions.go tells where something is written. The decoder numbers the lines of all files as if they were one text,
// and the hosts and tokens as if they were one list. Messages give the numbers within a file.

import (
	"fmt"
	"regexp"
	"sort"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// A sourceFile is the main file or an included file, with the amounts that the earlier files hold.
type sourceFile struct {
	name                                   string
	linesBefore, hostsBefore, tokensBefore int
}

// sourceFiles begins with the main file.
type sourceFiles []sourceFile

// last returns the last file for which before returns less than number, or else the main file.
func (files sourceFiles) last(number int, before func(sourceFile) int) sourceFile {
	i := sort.Search(len(files), func(i int) bool { return before(files[i]) >= number })
	return files[max(i-1, 0)]
}

// locate returns the file of a line, and the line's number in that file. Line 0 stands for the whole main file.
func (files sourceFiles) locate(line int) (name string, number int) {
	f := files.last(line, func(f sourceFile) int { return f.linesBefore })
	return f.name, line - f.linesBefore
}

// position returns a line as file:line.
func (files sourceFiles) position(line int) string {
	name, number := files.locate(line)
	if number == 0 {
		return name
	}
	return fmt.Sprintf("%s:%d", name, number)
}

// itemPath matches the path of a host or token, or of a key in it.
var itemPath = regexp.MustCompile(`\b(hosts|admin\.tokens)\[(\d+)\]((?:\.\w+|\[\d+\])*)`)

// localPath returns the path of a key within the file that has its host or token, and that file's name. The name is
// "" for other keys.
func (files sourceFiles) localPath(path string) (local, file string) {
	found := itemPath.FindStringSubmatchIndex(path)
	if found == nil || found[0] != 0 {
		return path, ""
	}
	list := path[:found[3]]
	index, _ := strconv.Atoi(path[found[4]:found[5]]) // it has only digits
	before := func(f sourceFile) int {
		if list == "hosts" {
			return f.hostsBefore
		}
		return f.tokensBefore
	}
	f := files.last(index+1, before)
	return list + "[" + strconv.Itoa(index-before(f)) + path[found[5]:], f.name
}

// localize gives a problem its file, and the line and path within that file.
func (m *fileMap) localize(p Problem) Problem {
	if p.File == "" {
		p.File, p.Line = m.files.locate(p.Line)
	}
	p.Text = m.withPositions(p.Text)
	var user string
	p.Path, user = m.files.localPath(p.Path)
	if user != "" && user != p.File { // the key has an anchor
		p.Text += " (used in " + user + ")"
	}
	return p
}

// withPositions adds the position to each path of a host or token in a text, if there is more than one file.
func (m *fileMap) withPositions(text string) string {
	if len(m.files) == 1 {
		return text
	}
	return itemPath.ReplaceAllStringFunc(text, m.describe)
}

func (m *fileMap) describe(path string) string {
	local, _ := m.files.localPath(path)
	return local + " at " + m.files.position(m.nearestLine(path))
}

// Position returns where a key such as hosts[0].rules[1] is written, as file:line.
func (c *Config) Position(path string) string { return c.files.position(c.line(path)) }

// Describe returns a key's path within its file, and where it is written, such as "hosts[0] at sites/shop.yaml:3".
func (c *Config) Describe(path string) string { return c.describe(path) }

// A positionedError is the error of a package that knows the paths of keys, but not their files.
type positionedError struct {
	error
	text string
}

func (e positionedError) Error() string { return e.text }

func (e positionedError) Unwrap() error { return e.error }

// originAtStart matches how package origin begins its errors.
var originAtStart = regexp.MustCompile(`(?m)^origin [\w.-]+`)

// errorWithPositions says in which files the hosts and origins are that err names.
func (c *Config) errorWithPositions(err error) error {
	if len(c.files) == 1 {
		return err
	}
	text := originAtStart.ReplaceAllStringFunc(c.withPositions(err.Error()), func(start string) string {
		return start + " at " + c.Position(joinPath("origins", strings.TrimPrefix(start, "origin ")))
	})
	return positionedError{err, text}
}

// addToLines moves a file's nodes to their lines in the whole text. It does not follow aliases.
func addToLines(n *yaml.Node, offset int) {
	n.Line += offset
	for _, child := range n.Content {
		addToLines(child, offset)
	}
}
