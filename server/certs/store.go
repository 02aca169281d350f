package certs

// store.go holds the records in memory and selects the one to serve.

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
)

const (
	recordsMax = 3 * namesMax
	// trustedBackupSuffix is appended to the CA name to keep a publicly trusted certificate when the
	// same CA replaces it with an untrusted one.
	trustedBackupSuffix = ".trusted"
)

var errFull = fmt.Errorf("the limit of %d stored certificates is reached", recordsMax)

type store struct {
	dir   string
	roots *x509.CertPool // nil means the system roots
	log   *slog.Logger
	stats *Stats

	writeMu sync.Mutex // held while a file changes; locked before mu

	mu       sync.RWMutex
	byName   map[string][]*record // one for each CA; the slices are immutable
	count    int
	unsaved  map[key]bool
	writeErr error // the last write error; cleared once everything is saved
}

func (s *store) recordsForName(name string) []*record {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byName[name]
}

func findByCA(records []*record, ca string) *record {
	for _, r := range records {
		if r.CA == ca {
			return r
		}
	}
	return nil
}

// get returns nil if the record is missing or has expired.
func (s *store) get(k key) *record {
	if r := findByCA(s.recordsForName(k.Name), k.CA); r.valid(time.Now()) {
		return r
	}
	return nil
}

// bestCertificate returns the certificate to serve, or nil. It prefers valid to expired, then publicly
// trusted to untrusted, then the configured CA, then the newest.
func (s *store) bestCertificate(name, ca string) (best *record) {
	for _, r := range s.recordsForName(name) {
		if r.certificate != nil && (best == nil || s.isPreferred(r, best, ca)) {
			best = r
		}
	}
	return best
}

func (s *store) isPreferred(a, b *record, ca string) bool {
	switch now := time.Now(); {
	case a.valid(now) != b.valid(now):
		return a.valid(now)
	case a.isTrusted(s.roots) != b.isTrusted(s.roots):
		return a.isTrusted(s.roots)
	case a.CA == ca || b.CA == ca:
		return a.CA == ca
	}
	return a.after(b.revision)
}

// put stores a record in memory if it is newer than the current one. save and flush write it to disk.
func (s *store) put(r *record) (kept bool, err error) {
	if old := s.get(r.key); old != nil && r.after(old.revision) && old.isTrusted(s.roots) && !r.isTrusted(s.roots) {
		displaced := &record{header: old.header, pem: old.pem, signer: old.signer, certificate: old.certificate}
		displaced.CA += trustedBackupSuffix
		if _, err := s.put(displaced); err != nil {
			return false, err
		}
		s.save(displaced.key)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := findByCA(s.byName[r.Name], r.CA)
	if old.valid(time.Now()) && !r.after(old.revision) {
		return false, nil
	}
	if old == nil && s.count >= recordsMax {
		return false, errFull
	}
	if old != nil {
		s.removeLocked(old)
	}
	s.byName[r.Name] = append(slices.Clip(s.byName[r.Name]), r)
	s.count++
	s.unsaved[r.key] = true
	return true, nil
}

// remove removes r, unless it has already been replaced.
func (s *store) remove(r *record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeLocked(r)
}

func (s *store) removeLocked(r *record) {
	records := s.byName[r.Name]
	i := slices.Index(records, r)
	if i < 0 {
		return
	}
	if s.byName[r.Name] = slices.Concat(records[:i], records[i+1:]); len(records) == 1 {
		delete(s.byName, r.Name)
	}
	s.count--
	s.unsaved[r.key] = true
}

func (s *store) hasValidCertificate() bool {
	now := time.Now()
	return slices.ContainsFunc(s.all(), func(r *record) bool { return r.certificate != nil && r.valid(now) })
}

// all returns all records, including expired ones.
func (s *store) all() []*record {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := make([]*record, 0, s.count)
	for _, records := range s.byName {
		all = append(all, records...)
	}
	return all
}
