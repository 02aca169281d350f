package certs

// status.go reports the state of certificates to operators. No type in this file holds a private key.

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

const statusTimeout = 3 * time.Second

// Source is where a certificate comes from.
type Source string

// The sources.
const (
	SourceACME        Source = "acme"
	SourceFile        Source = "file"
	SourceDevelopment Source = "development"
)

// Status describes the certificate that a node serves for a name.
type Status struct {
	Name   string `json:"name"`
	Source Source `json:"source" jsonschema:"enum=acme,enum=file,enum=development"`
	// Hexadecimal serial number. Absent, like issuer and expires, if there is no certificate.
	Serial  string    `json:"serial,omitempty"`
	Issuer  string    `json:"issuer,omitempty"`
	Expires time.Time `json:"expires,omitzero"`
	// Why the last attempt of any node failed.
	LastError string `json:"last_error,omitempty"`
	// The next retry, or the latest time of renewal. Absent for files, and until the first attempt has ended.
	NextAttempt time.Time `json:"next_attempt,omitzero"`
}

// Entry is a certificate, or a name without one, and the nodes that report it.
type Entry struct {
	Status
	Nodes []string `json:"nodes,omitempty"` // In lists: the nodes that serve this certificate or, without serial, lack one.
}

// List is the state of the cluster's certificates.
type List struct {
	// Failing names first, then the others by expiry.
	Certificates []Entry `json:"certificates"`
	// The number of entries before the limit.
	Total int `json:"total"`
	// Live nodes that are not included, with the reason.
	Unavailable map[string]string `json:"unavailable,omitempty"`
}

type statusResponse struct {
	// Same means that the list equals the caller's and is omitted.
	Same         bool     `json:"same,omitempty"`
	Certificates []Status `json:"certificates,omitempty"`
}

// serial returns a certificate's serial number in hexadecimal.
func serial(leaf *x509.Certificate) string { return fmt.Sprintf("%x", leaf.SerialNumber) }

// Describe returns the Status of a certificate.
func Describe(name string, source Source, leaf *x509.Certificate) Status {
	return Status{Name: name, Source: source, Serial: serial(leaf), Issuer: printable(leaf.Issuer.CommonName), Expires: leaf.NotAfter}
}

func (m *Manager) statusLocked(s *settings, name string) Status {
	st := Status{Name: name, Source: SourceACME}
	if r := m.recordToServe(s, name); r != nil {
		st = Describe(name, SourceACME, r.certificate.Leaf)
	}
	current := m.store.get(s.recordKey(name))
	if f := m.jobs[s.recordKey(name)].lastFailure(s, current); f != nil {
		st.LastError, st.NextAttempt = f.Message, f.Next
	} else if current != nil {
		st.NextAttempt = current.renewAt()
	}
	st.NextAttempt = st.NextAttempt.Truncate(time.Second)
	return st
}

// FailingNames returns this node's configured names that have no certificate or whose last attempt failed.
func (m *Manager) FailingNames() (all []Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.settings.Load()
	for k, j := range m.jobs {
		if s.isOnDemand(k.Name) || !m.manages(s, k.Name) {
			continue
		}
		if m.recordToServe(s, k.Name) == nil || j.failure != nil && j.lastFailure(s, m.store.get(k)) != nil {
			all = append(all, m.statusLocked(s, k.Name))
		}
	}
	slices.SortFunc(all, byUrgency)
	return all
}

// localStatuses returns the certificates of this node and their digest.
func (m *Manager) localStatuses() ([]Status, string) {
	all := m.node.Files()
	m.mu.Lock()
	s := m.settings.Load()
	for _, name := range slices.Concat(m.managedNames(s), m.listedCustomersLocked(s)) {
		all = append(all, m.statusLocked(s, name))
	}
	m.mu.Unlock()
	slices.SortFunc(all, byUrgency)
	data, _ := json.Marshal(all) // cannot fail
	return all, checksum(data)
}

func byUrgency(a, b Status) int {
	if (a.LastError == "") != (b.LastError == "") {
		return cmp.Compare(b.LastError, a.LastError)
	}
	return cmp.Or(a.Expires.Compare(b.Expires), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Serial, b.Serial))
}

func (m *Manager) serveStatus(_, theirDigest string) (statusResponse, error) {
	all, digest := m.localStatuses()
	if digest == theirDigest {
		return statusResponse{Same: true}, nil
	}
	return statusResponse{Certificates: all}, nil
}

// List queries all live nodes.
func (m *Manager) List(ctx context.Context) List {
	list := List{Certificates: []Entry{}, Unavailable: map[string]string{}}
	index := map[Status]int{}
	add := func(node string, all []Status) {
		for _, st := range all {
			id := Status{Name: st.Name, Source: st.Source, Serial: st.Serial}
			if _, known := index[id]; !known {
				index[id] = len(list.Certificates)
				list.Certificates = append(list.Certificates, Entry{Status: st})
			}
			entry := &list.Certificates[index[id]]
			if entry.LastError == "" && st.LastError != "" {
				entry.Status = st
			}
			if at, found := slices.BinarySearch(entry.Nodes, node); !found {
				entry.Nodes = slices.Insert(entry.Nodes, at, node)
			}
		}
	}
	own, digest := m.localStatuses()
	add(m.node.Name, own)
	for _, r := range callPeers[statusResponse](ctx, m, statusTimeout, pathStatus, digest) {
		switch {
		case r.Err != nil:
			list.Unavailable[r.Node] = printable(r.Err.Error())
		case r.Value.Same:
			add(r.Node, own)
		default:
			add(r.Node, r.Value.Certificates)
		}
	}
	slices.SortFunc(list.Certificates, func(a, b Entry) int { return byUrgency(a.Status, b.Status) })
	list.Total = len(list.Certificates)
	return list
}
