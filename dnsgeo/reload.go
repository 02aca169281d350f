package dnsgeo

// reload.go reloads zone files, keys, the map and databases when they change on disk. If a new version
// is invalid, the previous one stays active.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// reloadInterval is how often the files are checked for changes.
const reloadInterval = time.Second

// watchFiles reloads changed files and expires temporary TXT records. It has its own goroutine, so that
// loading a large database does not delay health updates.
func (r *Responder) watchFiles(ctx context.Context) error {
	tick := time.Tick(reloadInterval)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
			r.reloadLocator()
			r.reloadZones()
			r.expireTXTRecords(time.Now())
		}
	}
}

// reloadLocator replaces the locator if its files have changed and are valid.
func (r *Responder) reloadLocator() {
	old := r.snap.Load().zones.locator
	if !old.fileChanges.ChangedAndStable() {
		return
	}
	next, err := newLocator(&old.cfg, old)
	if err != nil {
		r.stats.RereadFailures.Add(1)
		r.log.Error("cannot reload location data: the previous data stays active", "err", err)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s := *r.snap.Load()
	if s.zones.locator != old { // a configuration reload has replaced it
		return
	}
	z := *s.zones
	z.locator, s.zones = next, &z
	r.swapSnapshot(&s)
	r.stats.Rereads.Add(1)
	r.log.Info("location data reloaded")
	r.logWarnings(next.warnings.withPrefix("places"))
}

// reloadZones replaces each zone whose file or keys have changed and are valid.
func (r *Responder) reloadZones() {
	for apex, old := range r.snap.Load().zones.byApex {
		if !old.fileChanges.ChangedAndStable() {
			continue
		}
		next, err := loadZone(old.cfg, old, nil)
		if err != nil {
			r.stats.RereadFailures.Add(1)
			r.log.Error("cannot reload a zone's file or keys: the zone stays as it is", "zone", apex, "err", err)
			if old.fault != nil {
				r.replaceZone(old, old.withError(err))
			}
			continue
		}
		next.id, next.stats = old.id, old.stats
		if next.signer != nil {
			next.signer.cache = r.signatures
		}
		if r.replaceZone(old, next) {
			r.stats.Rereads.Add(1)
			r.log.Info("zone reloaded", "zone", apex, "records", next.fileRecords)
			r.logWarnings(next.warnings.withPrefix(apex))
		}
	}
}

// replaceZone replaces old with next. It returns false if old is no longer the current zone.
func (r *Responder) replaceZone(old, next *zone) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := *r.snap.Load()
	if s.zones.byApex[old.apex] != old { // a configuration reload has replaced it
		return false
	}
	z := *s.zones
	z.byApex = maps.Clone(z.byApex)
	z.byApex[old.apex] = next
	z.collectDynamicNames()
	s.zones = &z
	r.snap.Store(&s)
	return true
}

// warningsMax limits the length of one list of warnings, such as a zone's.
const warningsMax = 20

// warnings describes settings and records that are accepted, but are probably mistakes.
type warnings []string

func (w *warnings) add(format string, args ...any) {
	switch {
	case len(*w) < warningsMax:
		*w = append(*w, fmt.Sprintf(format, args...))
	case len(*w) == warningsMax:
		*w = append(*w, "further warnings are omitted")
	}
}

// withPrefix returns a copy of the warnings, each with the given prefix.
func (w warnings) withPrefix(prefix string) warnings {
	all := slices.Clone(w)
	for i := range all {
		all[i] = prefix + ": " + all[i]
	}
	return all
}

func (r *Responder) logWarnings(all warnings) {
	for _, text := range all {
		r.log.Warn("dns: " + text)
	}
}
