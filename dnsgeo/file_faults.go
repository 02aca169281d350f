package dnsgeo

// file_faults.go lets a zone whose file or keys cannot be used fail alone. Such a zone answers SERVFAIL, so that
// resolvers try another name server. A partial zone would deny names or lack signatures, which resolvers would cache.

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"reflect"
	"slices"

	"edgecdn/internal/filechange"
	"edgecdn/internal/sitefile"
)

// A keyFileError is an error in reading a zone's keys.
type keyFileError struct{ error }

func (e keyFileError) Unwrap() error { return e.error }

// Files returns the paths of the files that the zone needs.
func (z *Zone) Files() []string {
	return slices.DeleteFunc([]string{z.File, z.DNSSEC.Keys}, func(path string) bool { return path == "" })
}

// loadZone is like compileZone, but tolerates faults of files. A zone that is being served keeps its content. Its
// settings cannot change then, because the change would either be ignored or take the zone down.
func loadZone(cfg *Zone, prev *zone, tolerance sitefile.Tolerance) (*zone, error) {
	if cfg.IsClosed {
		return failingZone(cfg, filechange.New()), nil
	}
	changes := filechange.New(cfg.File, cfg.DNSSEC.Keys)
	z, err := compileZone(cfg, prev)
	if err == nil {
		z.fileChanges = changes
		return z, nil
	}
	fault := faultOf(cfg, err)
	fault.HasSubstitute = prev != nil && !prev.fails()
	changesServedZone := fault.HasSubstitute && !reflect.DeepEqual(prev.cfg, cfg)
	if fault.Path == "" || changesServedZone || !tolerance.Allows(fault) {
		return nil, err
	}
	z = failingZone(cfg, changes)
	if fault.HasSubstitute {
		*z = *prev
		z.fileChanges = changes
	}
	z.fault = &fault
	return z, nil
}

// faultOf returns the fault behind an error of compileZone. It has no path if no file has a part in the error.
func faultOf(cfg *Zone, err error) sitefile.Fault {
	if _, ok := errors.AsType[keyFileError](err); ok {
		return sitefile.Fault{Path: cfg.DNSSEC.Keys, Err: err}
	}
	return sitefile.Fault{Path: cfg.File, Err: err}
}

// failingZone returns a zone without records. It hides its names from any parent zone, which would deny them.
func failingZone(cfg *Zone, changes *filechange.Detector) *zone {
	z := &zone{apex: domainName(cfg.Name), owners: map[string]*owner{}, cfg: cfg, fileChanges: changes}
	z.ensureOwner(z.apex)
	return z
}

// fails reports whether the zone answers every query with SERVFAIL.
func (z *zone) fails() bool { return z.soa == nil }

// withError returns a copy of a zone that has a fault, with the error of a later attempt to load the zone.
func (z *zone) withError(err error) *zone {
	fault := faultOf(z.cfg, err)
	fault.Path = cmp.Or(fault.Path, z.fault.Path)
	fault.HasSubstitute = z.fault.HasSubstitute
	next := *z
	next.fault = &fault
	return &next
}

// FileFaults yields the files that zones do without, in the order of the zones' names.
func (r *Responder) FileFaults() iter.Seq[sitefile.Fault] {
	byApex := r.snap.Load().zones.byApex
	var faults []sitefile.Fault
	for _, apex := range slices.Sorted(maps.Keys(byApex)) {
		if fault := byApex[apex].fault; fault != nil {
			faults = append(faults, *fault)
		}
	}
	return slices.Values(faults)
}
