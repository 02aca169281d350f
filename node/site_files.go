package node

// site_files.go decides when a node does without a file that only some sites need, and reports such files.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"edgecdn/admin/view"
	"edgecdn/config"
	"edgecdn/internal/inplace"
	"edgecdn/internal/sitefile"
)

// sitesNamedMax limits the sites that the problem of one file names.
const sitesNamedMax = 5

// faultsByPath holds the faults of sites' files.
type faultsByPath map[string]sitefile.Fault

// siteFileTolerance is the node's sitefile.Tolerance.
type siteFileTolerance struct {
	current atomic.Pointer[sitefile.Tolerance]
}

func (t *siteFileTolerance) set(tolerance sitefile.Tolerance) { t.current.Store(&tolerance) }

// allows refuses a file that is still being written, because the load can be repeated.
func (t *siteFileTolerance) allows(f sitefile.Fault) bool {
	return !errors.Is(f.Err, inplace.ErrWriting) && t.current.Load().Allows(f)
}

// toleranceAtStart lets a node start for the sake of its other sites. In a restart the old process still serves, so
// wrong content refuses the restart, as it would refuse a reload.
func toleranceAtStart(cfg *config.Config, isRestart bool) sitefile.Tolerance {
	return func(f sitefile.Fault) bool {
		if isRestart && !f.IsUnreadable() {
			return false
		}
		return cfg.HasSeveralSites(f.Path) || f.HasSubstitute
	}
}

// toleranceAtReload refuses the mistakes that come with a reload: a new path that is wrong, and content that has
// become wrong. A file that has disappeared, or that was unusable before, does not hold up the other sites.
func toleranceAtReload(active *config.Config, known faultsByPath) sitefile.Tolerance {
	return func(f sitefile.Fault) bool {
		_, isNamed := active.SiteFiles()[f.Path]
		_, isKnown := known[f.Path]
		return isNamed && (f.IsUnreadable() || isKnown)
	}
}

// checkVariables returns an error if next closes a site for lack of a variable's file that t does not allow.
func (t *siteFileTolerance) checkVariables(next *config.Config) error {
	for f := range next.VariableFaults {
		if !t.allows(f) {
			return f.Err
		}
	}
	return nil
}

// siteFileFaults returns the files that the node does without, now that it runs cfg.
func (n *node) siteFileFaults(cfg *config.Config) faultsByPath {
	all := slices.Collect(cfg.VariableFaults)
	if n.dns != nil {
		all = slices.AppendSeq(all, n.dns.FileFaults())
	}
	if !n.dnsOnly {
		all = slices.AppendSeq(all, n.routes.current().FileFaults())
		all = slices.AppendSeq(all, n.origin.FileFaults())
		all = slices.AppendSeq(all, n.server.FileFaults())
		all = slices.AppendSeq(all, n.certs.FileFaults)
	}
	faults := faultsByPath{}
	for _, f := range all {
		if known, ok := faults[f.Path]; !ok || known.HasSubstitute {
			faults[f.Path] = f
		}
	}
	return faults
}

func (n *node) logSiteFileFaults(cfg *config.Config) {
	for _, p := range n.siteFileProblems(cfg) {
		n.log.Error(p.What, "detail", p.Detail)
	}
}

func (n *node) siteFileProblems(cfg *config.Config) (all []view.Problem) {
	faults := n.siteFileFaults(cfg)
	for _, path := range slices.Sorted(maps.Keys(faults)) {
		f := faults[path]
		sites := cmp.Or(firstSites(cfg.SiteFiles()[path]), "the sites that use it")
		kind := siteFileUnusable
		effect := "requests of " + sites + " that need it fail"
		if f.HasSubstitute {
			kind = siteFileReplaced
			effect = "its last content, or else a default, serves " + sites
		}
		all = append(all, kind.Problem(fmt.Sprintf("%s: %v", effect, f.Err), time.Time{}, path))
	}
	return all
}

// firstSites lists at most sitesNamedMax sites, and counts the others.
func firstSites(names []string) string {
	text := strings.Join(names[:min(len(names), sitesNamedMax)], ", ")
	if more := len(names) - sitesNamedMax; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
