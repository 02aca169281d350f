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
func (d visit) resolve(name string) (string, bool) {
	done, rest := ".", strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next, info, err := d.member(done, rest[0])
		if err != nil {
			return "", false
		}
		rest = rest[1:]
		if info.Mode()&fs.ModeSymlink == 0 {
			done = next
			continue
		}
		to, err := d.root.Readlink(next)
		if links++; err != nil || links > linksMax {
			return "", false
		}
		if path.IsAbs(to) {
			to = d.inside(to)
		} else {
			to = path.Join(done, to)
		}
		if !filepath.IsLocal(to) {
			return "", false
		}
		if done = "."; to != "." {
			rest = append(strings.Split(to, "/"), rest...)
		}
	}
	return done, true
}

// member finds a name in a directory, in whatever form its letters are stored.
func (d visit) member(dir, name string) (string, fs.FileInfo, error) {
	first := path.Join(dir, name)
	info, err := d.root.Lstat(first)
	if !errors.Is(err, fs.ErrNotExist) {
		return first, info, err
	}
	for _, form := range []norm.Form{norm.NFC, norm.NFD} {
		if other := form.String(name); other != name {
			if info, failed := d.root.Lstat(path.Join(dir, other)); failed == nil {
				return path.Join(dir, other), info, nil
			}
		}
	}
	return "", nil, err
}

// inside returns the path in the directory that an absolute one leads to, "" for none.
func (d visit) inside(absolute string) string {
	here, err := filepath.Abs(d.cfg.Path)
	if err != nil {
		return ""
	}
	real, err := filepath.EvalSymlinks(here)
	if err != nil {
		return ""
	}
	for _, dir := range []string{here, real} {
		if name, err := filepath.Rel(dir, absolute); err == nil && filepath.IsLocal(name) {
			return name
		}
	}
	return ""
}

func ascii(s string) bool {
	for i := range len(s) {
		if s[i] >= 0x80 {
			return false
		}
	}
	return true
}
