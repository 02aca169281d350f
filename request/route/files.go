package route

// files.go tells which files a host needs, and keeps the faults of those that a table does without.

import (
	"iter"
	"maps"
	"net/http"
	"slices"

	"edgecdn/internal/sitefile"
)

// LacksFile is the reason of a 503 for a request that needs a file that cannot be used.
const LacksFile = "a file of this site cannot be used"

// lacksFileResponse is what a rule sends instead of a response that cannot be made.
var lacksFileResponse = &Respond{Status: http.StatusServiceUnavailable, Text: LacksFile + "\n"}

// Files yields the paths of the files that the host's settings name. A path may be repeated.
func (h *Host) Files(yield func(path string) bool) {
	paths := []string{h.ClientCA}
	for p := range h.Policies {
		paths = slices.AppendSeq(append(paths, p.Fallback.Page), maps.Values(p.Fallback.Pages))
		paths = append(paths, p.Access.files()...)
		paths = slices.DeleteFunc(paths, func(path string) bool { return path == "" })
		for _, path := range paths {
			if !yield(path) {
				return
			}
		}
		paths = paths[:0]
	}
	for i := range h.Rules {
		if r := h.Rules[i].Respond; r != nil && r.File != "" && !yield(r.File) {
			return
		}
	}
}

// OriginNames returns the origins that serve the host's content or check its logins.
func (h *Host) OriginNames() []string {
	names := h.origins()
	for p := range h.Policies {
		if p.Access.Ask != nil {
			names = append(names, p.Access.Ask.Origin)
		}
	}
	return names
}

func (a *Access) files() []string {
	if a.Signed == nil {
		return []string{a.UsersFile}
	}
	return append(a.Signed.Files(), a.UsersFile)
}

// fileFaults collects the tolerated faults of one table.
type fileFaults struct {
	tolerance sitefile.Tolerance
	byPath    map[string]sitefile.Fault
}

// tolerate records a fault and returns nil, or returns its error if the table must not do without the file.
func (f *fileFaults) tolerate(fault sitefile.Fault) error {
	if !f.tolerance.Allows(fault) {
		return fault.Err
	}
	if known, ok := f.byPath[fault.Path]; !ok || known.HasSubstitute {
		f.byPath[fault.Path] = fault
	}
	return nil
}

// FileFaults yields the files that the table does without.
func (t *Table) FileFaults() iter.Seq[sitefile.Fault] { return maps.Values(t.faults) }
