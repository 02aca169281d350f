package publish

// Symbolic links in a directory or archive are published as copies. They are resolved within
// the listing, never on disk, so they reach only files that are published anyway.

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
)

const (
	linkDepthMax = 8         // links followed to reach one file
	linkStepsMax = 1_000_000 // total path segments and copies per listing

	linkTargetMissingReason = "link target is missing or skipped"
)

var errTooManyLinks = failure{ErrInvalid, "there are too many symbolic links, or they are nested too deeply"}

// linkSet maps the names of symbolic links to their targets.
type linkSet map[string]string

func (links linkSet) add(name, target string) error {
	if len(links) >= filesMax {
		return errTooManyLinks
	}
	if len(target) > pathBytesMax {
		target = ""
	}
	links[strings.Clone(name)] = strings.Clone(target)
	return nil
}

type linkFollower struct {
	*Listing
	links linkSet
	files map[string]File
	names []string // file and link names, sorted
	steps int
}

// followLinks adds the target files of links to the listing, under the names of the links.
func (l *Listing) followLinks(links linkSet) error {
	if len(links) == 0 {
		return nil
	}
	w := linkFollower{Listing: l, links: links, files: map[string]File{}}
	for _, f := range l.Files {
		if !f.isRuleFile() { // a copy would be served
			w.files[f.Path] = f
		}
	}
	linkNames := slices.Sorted(maps.Keys(links))
	w.names = sortedSet(linkNames, slices.Collect(maps.Keys(w.files)))
	for _, name := range linkNames {
		if err := w.copy(name, name, nil); err != nil {
			return err
		}
	}
	return nil
}

// copy lists the file or directory that source resolves to under name. via holds the links followed so
// far.
func (w *linkFollower) copy(name, source string, via []string) error {
	target, reason := w.resolve(source)
	if w.steps > linkStepsMax {
		return errTooManyLinks
	}
	via = append(via, source)
	inside := func(entry string) bool { return target == "." || strings.HasPrefix(entry, target+"/") }
	first, _ := slices.BinarySearch(w.names, target+"/")
	f, isFile := w.files[target]
	switch reason = cmp.Or(reason, omitReason(name, 0)); {
	case reason != "":
		w.skip(name, reason)
	case isFile:
		f.Path = name
		w.Files = append(w.Files, f)
		return checkLimits(name, f.Size, len(w.Files)-1)
	case len(via) > linkDepthMax || slices.ContainsFunc(via, inside):
		w.skip(name, "link loop")
	case first == len(w.names) || !inside(w.names[first]):
		w.skip(name, linkTargetMissingReason)
	default:
		for i := first; i < len(w.names) && inside(w.names[i]); i++ {
			if err := w.copy(name+w.names[i][len(target):], w.names[i], via); err != nil {
				return err
			}
		}
	}
	return nil
}

// resolve follows the links in name. It returns the resulting path, or the reason why it cannot be
// resolved.
func (w *linkFollower) resolve(name string) (resolved, reason string) {
	resolved, rest := path.Dir(name), []string{path.Base(name)}
	for depth := 0; len(rest) > 0; {
		w.steps++
		next := path.Join(resolved, rest[0])
		target, isLink := w.links[next]
		switch rest = rest[1:]; {
		case next == "..":
			return "", "link leads out of the directory"
		case len(next) > pathBytesMax:
			return "", linkTargetMissingReason
		case !isLink:
			resolved = next
		case target == "":
			return "", linkTargetMissingReason
		case path.IsAbs(target):
			return "", "link has an absolute target"
		case depth == linkDepthMax:
			return "", "link loop"
		default:
			depth, rest = depth+1, append(strings.Split(target, "/"), rest...)
		}
	}
	return resolved, ""
}
