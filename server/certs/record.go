package certs

// A record is a certificate with its key, or the key of an ACME account. Its format is the same on disk
// and between nodes: a line of JSON, then PEM.

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"
)

const (
	recordFormat   = 1
	recordBytesMax = 64 << 10
)

var caPattern = regexp.MustCompile(`^[\w@-][\w@.-]*$`)

// key identifies a record.
type key struct {
	CA   string `json:"ca"`
	Name string `json:"name"`
}

// revision orders the records of one key. The zero value precedes all records.
type revision struct {
	// Version is a certificate's NotBefore in milliseconds, raised if needed to exceed the version that
	// it replaces, because CAs round NotBefore. For accounts, see accountVersion.
	Version int64 `json:"version"`
	// Sum is the SHA-256 of the PEM part.
	Sum string `json:"sha256"`
}

func (r revision) after(other revision) bool {
	return cmp.Or(cmp.Compare(r.Version, other.Version), cmp.Compare(r.Sum, other.Sum)) > 0
}

// summary describes a record without its secrets.
type summary struct {
	key
	revision
}

// header is the first line of a record.
type header struct {
	Format int `json:"format"`
	summary
	// Account is the URL of the account that ordered the certificate.
	Account  string    `json:"account,omitempty"`
	Obtained time.Time `json:"obtained,omitzero"`
}

// record is a certificate or an account key. It is immutable once it is in the store.
type record struct {
	header
	pem         []byte
	signer      crypto.Signer
	certificate *tls.Certificate // nil for an account

	verifyOnce sync.Once
	trusted    bool
}

// newRecord checks that the PEM blocks match each other and the header. It sets Format and Sum.
func newRecord(h header, blocks []byte) (*record, error) {
	h.Format, h.Sum = recordFormat, checksum(blocks)
	r := &record{header: h, pem: blocks}
	if len(h.CA) > nameBytesMax || !caPattern.MatchString(h.CA) {
		return nil, fmt.Errorf("%.80q is not a valid CA name", h.CA)
	}
	if accountPattern.MatchString(h.Name) {
		var err error
		if r.signer, err = parseAccountKey(blocks); err != nil {
			return nil, err
		}
		return r, nil
	}
	certificate, err := tls.X509KeyPair(blocks, blocks)
	if err != nil {
		return nil, err
	}
	if !validName(h.Name) || !slices.Contains(certificate.Leaf.DNSNames, h.Name) {
		return nil, fmt.Errorf("the certificate is not for %.80q", h.Name)
	}
	r.Version = max(r.Version, certificate.Leaf.NotBefore.UnixMilli())
	if r.Version > certificate.Leaf.NotAfter.UnixMilli() {
		return nil, errors.New("the version is later than the certificate's expiry")
	}
	r.certificate, r.signer = &certificate, certificate.PrivateKey.(crypto.Signer)
	return r, nil
}

func decodeRecord(data []byte) (*record, error) {
	if len(data) > recordBytesMax {
		return nil, fmt.Errorf("the record is larger than %d bytes", recordBytesMax)
	}
	line, blocks, _ := bytes.Cut(data, []byte("\n"))
	var h header
	if err := json.Unmarshal(line, &h); err != nil {
		return nil, fmt.Errorf("line 1: %w", err)
	}
	if h.Format != recordFormat {
		return nil, fmt.Errorf("unknown format %d", h.Format)
	}
	r, err := newRecord(h, blocks)
	if err == nil && r.Sum != h.Sum {
		return nil, errors.New("the checksum does not match")
	}
	return r, err
}

func (r *record) encode() []byte {
	line, _ := json.Marshal(r.header) // cannot fail
	return joinLines(line, r.pem)
}

func joinLines(first, second []byte) []byte {
	return slices.Concat(bytes.TrimSpace(first), []byte("\n"), second)
}

// revisionOf returns the revision of r, or zero if r is nil.
func revisionOf(r *record) revision {
	if r == nil {
		return revision{}
	}
	return r.revision
}

// valid reports whether the record exists and has not expired.
func (r *record) valid(now time.Time) bool {
	return r != nil && (r.certificate == nil || now.Before(r.certificate.Leaf.NotAfter))
}

func (r *record) lifetime() time.Duration {
	return r.certificate.Leaf.NotAfter.Sub(r.certificate.Leaf.NotBefore)
}

// renewAt returns the start of the last third of the certificate's lifetime. It returns a later time if
// the certificate is backdated so far that it would be renewed in a loop.
func (r *record) renewAt() time.Time {
	end := r.certificate.Leaf.NotAfter
	return end.Add(-min(r.lifetime()/3, end.Sub(r.Obtained)/2))
}

// isTrusted reports whether the chain leads to one of roots; nil means the system roots. The result is
// needed only to choose between two certificates, so it is computed lazily to keep startup fast.
func (r *record) isTrusted(roots *x509.CertPool) bool {
	r.verifyOnce.Do(func() {
		if r.certificate == nil {
			return
		}
		leaf := r.certificate.Leaf
		options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: laterTime(time.Now(), leaf.NotBefore)}
		for _, der := range r.certificate.Certificate[1:] {
			if intermediate, err := x509.ParseCertificate(der); err == nil {
				options.Intermediates.AddCert(intermediate)
			}
		}
		_, err := leaf.Verify(options)
		r.trusted = err == nil
	})
	return r.trusted
}

func laterTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlierTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
