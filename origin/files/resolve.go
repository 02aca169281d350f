package files

// resolve.go finds files that os.Root cannot open directly: those behind symbolic links with absolute
// targets, which it never follows, and those whose names are in another Unicode normalization form, as
// macOS may store them.

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// symlinksMax limits the number of symbolic links that are followed for one path.
const symlinksMax = 40

// resolve returns a file's path relative to the directory, with symbolic links resolved and names
// spelled as on disk. The caller opens it through os.Root, so even a wrong result cannot escape the
// directory.
func (d directoryHandle) resolve(name string) (string, bool) {
	resolved, rest := ".", strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next, info, err := d.lstatNormalized(resolved, rest[0])
		if err != nil {
			return "", false
		}
		rest = rest[1:]
		if info.Mode()&fs.ModeSymlink == 0 {
			resolved = next
			continue
		}
		to, err := d.root.Readlink(next)
		if links++; err != nil || links > symlinksMax {
			return "", false
		}
		if path.IsAbs(to) {
			to = d.relativePath(to)
		} else {
			to = path.Join(resolved, to)
		}
		if !filepath.IsLocal(to) {
			return "", false
		}
		if resolved = "."; to != "." {
			rest = append(strings.Split(to, "/"), rest...)
		}
	}
	return resolved, true
}

// lstatNormalized looks up name in dir as given, then in NFC and NFD. It returns the path that exists.
func (d directoryHandle) lstatNormalized(dir, name string) (string, fs.FileInfo, error) {
	first := path.Join(dir, name)
	info, err := d.root.Lstat(first)
	if !errors.Is(err, fs.ErrNotExist) {
		return first, info, err
	}
	for _, form := range []norm.Form{norm.NFC, norm.NFD} {
		if other := form.String(name); other != name {
			if info, statErr := d.root.Lstat(path.Join(dir, other)); statErr == nil {
				return path.Join(dir, other), info, nil
			}
		}
	}
	return "", nil, err
}

// relativePath converts an absolute path to one relative to the directory, or returns "" if it is
// outside.
func (d directoryHandle) relativePath(absolute string) string {
	configured, err := filepath.Abs(d.cfg.Path)
	if err != nil {
		return ""
	}
	real, err := filepath.EvalSymlinks(configured)
	if err != nil {
		return ""
	}
	for _, dir := range []string{configured, real} {
		if name, err := filepath.Rel(dir, absolute); err == nil && filepath.IsLocal(name) {
			return name
		}
	}
	return ""
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= 0x80 {
			return false
		}
	}
	return true
}
