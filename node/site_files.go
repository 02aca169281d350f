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
		hasOtherSites := len(cfg.Hosts)+len(cfg.Streams) > 1
		return hasOtherSites || f.HasSubstitute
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

// siteFileFaults returns the files that the node does without.
func (n *node) siteFileFaults() faultsByPath {
	all := slices.Collect(n.routes.current().FileFaults())
	all = slices.AppendSeq(all, n.origin.FileFaults())
	all = slices.AppendSeq(all, n.server.FileFaults())
	faults := faultsByPath{}
	for _, f := range all {
		if known, ok := faults[f.Path]; !ok || known.HasSubstitute {
			faults[f.Path] = f
		}
	}
	return faults
}

func (n *node) logSiteFileFaults(cfg *config.Config) {
	for _, p := range siteFileProblems(cfg, n.siteFileFaults()) {
		n.log.Error(p.What, "detail", p.Detail)
	}
}

func siteFileProblems(cfg *config.Config, faults faultsByPath) (all []view.Problem) {
	for _, path := range slices.Sorted(maps.Keys(faults)) {
		f := faults[path]
		hosts := cfg.SiteFiles()[path]
		sites := cmp.Or(siteNames(cfg, hosts), "the sites that use it")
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

// siteNames lists the first names of some hosts.
func siteNames(cfg *config.Config, hosts []int) string {
	var names []string
	for _, i := range hosts[:min(len(hosts), sitesNamedMax)] {
		names = append(names, cfg.Hosts[i].Names[0])
	}
	text := strings.Join(names, ", ")
	if more := len(hosts) - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
