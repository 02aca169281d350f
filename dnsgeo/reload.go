package dnsgeo

// Files of zones, keys, maps and databases are replaced while the responder runs, by
// editors and timers of the operator's: they are read again when they have changed. One
// that cannot be used changes nothing.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// rereadInterval is how often it is looked whether files changed.
const reloadInterval = time.Second

// followFiles reads changed files again. It has a goroutine of its own: a large database
// takes its time, which health must not wait for.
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

// rereadPlaces replaces the places if their files changed and can be read.
func (r *Responder) reloadLocator() {
	old := r.snap.Load().zones.locator
	if !old.files.ChangedAndStable() {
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
	if s.zones.locator != old { // a reload of the configuration came first
		return
	}
	z := *s.zones
	z.locator, s.zones = next, &z
	r.swapSnapshot(&s)
	r.stats.Rereads.Add(1)
	r.log.Info("location data reloaded")
	r.logWarnings(next.warnings.withPrefix("places"))
}

// rereadZones replaces the zones whose files or keys changed and can be used.
func (r *Responder) reloadZones() {
	for apex, old := range r.snap.Load().zones.byApex {
		if !old.files.ChangedAndStable() {
			continue
		}
		next, err := compileZone(old.cfg, old)
		if err != nil {
			r.stats.RereadFailures.Add(1)
			r.log.Error("cannot reload a zone's file or keys: the previous zone stays active", "zone", apex, "err", err)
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

// replaceZone puts a zone in the place of another, unless that is gone.
func (r *Responder) replaceZone(old, next *zone) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := *r.snap.Load()
	if s.zones.byApex[old.apex] != old { // a reload of the configuration came first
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

// warningsMax is how many are told of a zone or of the places.
const warningsMax = 20

// warnings are what is taken as it is written, and hardly meant so.
type warnings []string

func (w *warnings) add(format string, args ...any) {
	switch {
	case len(*w) < warningsMax:
		*w = append(*w, fmt.Sprintf(format, args...))
	case len(*w) == warningsMax:
		*w = append(*w, "further warnings are omitted")
	}
}

// in says what they are of.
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
