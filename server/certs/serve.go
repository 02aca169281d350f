package certs

// serve.go chooses the certificate for a name: its own, or the wildcard that covers it.

import (
	"crypto/tls"
	"time"
)

// recordToServe returns the record to serve for a name, or nil. It prefers valid to expired,
// then publicly trusted to untrusted, then the record that the configuration selects.
func (m *Manager) recordToServe(s *settings, name string) *record {
	if s.isOnDemand(name) {
		return m.recordOnDemand(s, name)
	}
	if !s.hasName(name) {
		return nil
	}
	preferred, other := m.store.bestCertificate(name, s.caID), m.store.bestCertificate(wildcardOf(name), s.caID)
	now, roots := time.Now(), m.store.roots
	if !other.valid(now) || other == preferred {
		return preferred
	}
	if !preferred.valid(now) {
		return other
	}
	if s.wildcardCoveredHosts[name] {
		preferred, other = other, preferred
	}
	if !preferred.isTrusted(roots) && other.isTrusted(roots) {
		return other
	}
	return preferred
}

// manages reports whether certificates are ordered and renewed for a name. A covered name is managed
// only while it is still served with its own certificate, and a name on demand only while it also has a website.
func (m *Manager) manages(s *settings, name string) bool {
	if s.names[name] {
		return true
	}
	r := m.recordToServe(s, name)
	return r != nil && r.Name == name && (s.hasName(name) || m.node.HasWebsite(name))
}

// managedNames returns the configured names for which manages is true.
func (m *Manager) managedNames(s *settings) (names []string) {
	for _, name := range s.allNames {
		if m.manages(s, name) {
			names = append(names, name)
		}
	}
	return names
}

// Certificates returns the certificates for a lower-case server name, the preferred one first.
func (m *Manager) Certificates(name string) (all []*tls.Certificate) {
	s := m.settings.Load()
	if len(s.names) == 0 && s.Ask == nil {
		return nil
	}
	for _, r := range [...]*record{m.recordToServe(s, name), m.recordToServe(s, wildcardOf(name))} {
		if r != nil {
			all = append(all, r.certificate)
		}
	}
	return all
}

// All returns the certificate of each managed name, except those on demand.
func (m *Manager) All() (all []*tls.Certificate) {
	s := m.settings.Load()
	for _, name := range m.managedNames(s) {
		if r := m.recordToServe(s, name); r != nil {
			all = append(all, r.certificate)
		}
	}
	return all
}

// MissingCount returns the number of ACME names without a valid certificate.
func (m *Manager) MissingCount() (n int) {
	s, now := m.settings.Load(), time.Now()
	for name := range s.names {
		if !m.recordToServe(s, name).valid(now) {
			n++
		}
	}
	return n
}
