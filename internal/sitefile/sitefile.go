// Package sitefile describes a file that only some sites need, and that a node cannot use. The package that reads
// such a file asks a Tolerance whether it may go on without the file. If so, it fails the requests that need the file.
package sitefile

import (
	"errors"
	"io/fs"
	"slices"

	"edgecdn/internal/textfile"
)

// A Fault is a file or directory that cannot be used.
type Fault struct {
	Path string
	Err  error
	// HasSubstitute is set if requests do not fail for lack of the file: its last content or a default stands in.
	HasSubstitute bool
}

// NewFault returns the fault behind an error in loading some files together. Its path is the one that err names,
// or else the first.
func NewFault(err error, paths ...string) Fault {
	paths = slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return path == "" })
	named := ""
	if unreadable, ok := errors.AsType[*fs.PathError](err); ok {
		named = unreadable.Path
	} else if invalid, ok := errors.AsType[*textfile.Error](err); ok {
		named = invalid.File
	}
	if len(paths) > 0 && !slices.Contains(paths, named) {
		named = paths[0]
	}
	return Fault{Path: named, Err: err}
}

// IsUnreadable reports whether the system refused to read the file. Otherwise its content is wrong.
func (f Fault) IsUnreadable() bool {
	_, ok := errors.AsType[*fs.PathError](f.Err)
	return ok
}

// A Tolerance reports whether a configuration may be used despite a fault. A nil Tolerance allows no fault.
type Tolerance func(Fault) bool

// Allows reports whether t tolerates f.
func (t Tolerance) Allows(f Fault) bool { return t != nil && t(f) }
