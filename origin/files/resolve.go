package files

// names.go finds files that are there under another spelling: behind symbolic links with
// absolute targets, which os.Root follows nowhere, and with letters in the other of the two
// forms that Unicode has for them, as a Mac stores them.

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// linksMax bounds the symbolic links on the way to a file.
const linksMax = 40

// resolve returns the plain path of a file in the directory, without symbolic links and in
// the spelling of the disk. Whoever opens it does so within the directory's root, so that
// nothing outside is reached whatever it says.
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
		if links++; err != nil || links > linksMax {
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

// member finds a name in a directory, in whatever form its letters are stored.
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

// inside returns the path in the directory that an absolute one leads to, "" for none.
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
