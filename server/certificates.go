package server

// certificates.go decides which certificate a client is shown.

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"edgecdn/certs"
	"edgecdn/internal/filechange"
	"edgecdn/internal/pemfile"
)

// The log begins to speak of a certificate that is not renewed by us when a third of its
// life is left, but not sooner than expiryWarning before its end.
const (
	expiryWarning        = 14 * 24 * time.Hour
	expiryWarningDivisor = 3
)

// pair is a certificate and where it came from.
type keyPair struct {
	files       Certificate
	detector    *filechange.Detector // nil for the development certificate
	digests     [2][sha256.Size]byte // of the text of Cert and Key
	certificate *tls.Certificate
}

// certificates is an immutable set, chosen from by name.
type certificateSet struct {
	pairs  []keyPair
	byName map[string][]*tls.Certificate // in order of the configuration; "*.example.com" for wildcards
	// unknown is for clients that ask for a name that is in none; nil: they are refused.
	fallback *tls.Certificate
	// development: nothing is configured, and we sign ourselves.
	development bool
}

// loadCertificates reads the configured pairs, or makes one for development. It reuses the unchanged
// certificates of before, which may be nil.
func loadCertificates(config Config, previous *certificateSet, log *slog.Logger) (*certificateSet, error) {
	if len(config.TLS.Certificates) == 0 && !config.TLS.ACME.Enabled() {
		return developmentSet(config, log)
	}
	known := map[Certificate]keyPair{}
	if previous != nil {
		for _, p := range previous.pairs {
			known[p.files] = p
		}
	}
	var pairs []keyPair
	var problems []error
	for i, files := range config.TLS.Certificates {
		p, err := loadFiles(files, known[files])
		if err != nil {
			problems = append(problems, fmt.Errorf("server: tls.certificates[%d]: %w", i, err))
			continue
		}
		pairs = append(pairs, p)
	}
	if len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	return newCertificates(pairs, config.TLS.Unknown)
}

func developmentSet(config Config, log *slog.Logger) (*certificateSet, error) {
	if config.Data == "" {
		return nil, errors.New("server: tls.certificates is empty and there is no data directory for a development certificate: configure one of them")
	}
	certificate, isNew, err := developmentCertificate(filepath.Join(config.Data, "tls"), config.HostNames, time.Now())
	if certificate == nil {
		return nil, fmt.Errorf("server: development certificate: %w", err)
	}
	if err != nil {
		log.Warn("cannot read or save the development certificate: clients may not trust the one in use", "err", err)
	} else if isNew {
		log.Info("generated a development certificate: clients must trust its CA",
			"ca", DevelopmentCA(config.Data), "names", certificate.Leaf.DNSNames, "until", certificate.Leaf.NotAfter)
	}
	set, err := newCertificates([]keyPair{{certificate: certificate}}, config.TLS.Unknown)
	if err == nil {
		set.development = true
	}
	return set, err
}

// loadFiles reads a pair. Parsing and matching a key is expensive, so it keeps the certificate of
// before if the text of both files is the same.
func loadFiles(files Certificate, previous keyPair) (keyPair, error) {
	p := keyPair{files: files, detector: filechange.New(files.Cert, files.Key)}
	chain, err := pemfile.Read(files.Cert)
	if err != nil {
		return keyPair{}, err
	}
	key, err := pemfile.Read(files.Key)
	if err != nil {
		return keyPair{}, err
	}
	if p.digests = [2][sha256.Size]byte{sha256.Sum256(chain.Text), sha256.Sum256(key.Text)}; p.digests == previous.digests {
		p.certificate = previous.certificate
		return p, nil
	}
	loaded, err := pemfile.KeyPair(chain, key)
	p.certificate = &loaded
	return p, err
}

// newCertificates indexes pairs. unknown is as configured in TLS.Unknown.
func newCertificates(pairs []keyPair, unknown string) (*certificateSet, error) {
	s := &certificateSet{pairs: pairs, byName: map[string][]*tls.Certificate{}}
	for _, p := range pairs {
		for _, name := range p.certificate.Leaf.DNSNames {
			name = strings.ToLower(name)
			s.byName[name] = append(s.byName[name], p.certificate)
		}
		for _, address := range p.certificate.Leaf.IPAddresses {
			s.byName[address.String()] = append(s.byName[address.String()], p.certificate)
		}
	}
	switch unknown {
	case "", unknownFirst:
		if len(pairs) > 0 {
			s.fallback = pairs[0].certificate
		}
	case unknownRefuse:
	default:
		named := s.forName(strings.ToLower(unknown))
		if len(named) == 0 {
			return nil, fmt.Errorf("server: tls.unknown: no certificate covers %q: add one under tls.certificates, or use first or refuse", unknown)
		}
		s.fallback = named[0]
	}
	return s, nil
}

// named returns the certificates for a name in lower case, exact before wildcard.
func (s *certificateSet) forName(name string) []*tls.Certificate {
	exact := s.byName[name]
	_, parent, ok := strings.Cut(name, ".")
	if !ok {
		return exact
	}
	wild := s.byName["*."+parent]
	if len(exact) == 0 {
		return wild
	}
	return append(slices.Clip(exact), wild...)
}

// choose picks by the name that the client asks for, or, where it names none, by
// the address that it came to: exact before wildcard, and among several the first
// whose key and signature the client can use and that has not expired. nil
// ends the handshake with the alert unrecognized_name (RFC 6066 3).
func (s *certificateSet) choose(hello *tls.ClientHelloInfo, managed *certs.Manager) (chosen *tls.Certificate, known bool) {
	candidates := s.candidates(hello)
	if managed != nil {
		candidates = append(slices.Clip(candidates), managed.Certificates(serverName(hello.ServerName))...)
	}
	if len(candidates) == 0 {
		return s.fallback, false
	}
	var usable *tls.Certificate
	now := time.Now()
	for _, c := range candidates {
		if hello.SupportsCertificate(c) != nil {
			continue
		}
		if now.Before(c.Leaf.NotAfter) {
			return c, true
		}
		usable = cmp.Or(usable, c)
	}
	return cmp.Or(usable, candidates[0]), true // crypto/tls says best why the first does not fit
}

func (s *certificateSet) candidates(hello *tls.ClientHelloInfo) []*tls.Certificate {
	if name := serverName(hello.ServerName); name != "" {
		return s.forName(name)
	}
	if hello.Conn == nil {
		return nil
	}
	host, _, err := net.SplitHostPort(hello.Conn.LocalAddr().String())
	if err != nil {
		return nil // no address: a socket of another kind
	}
	return s.byName[host]
}

// serverName returns the name in a ClientHello in the form in which names are compared.
func serverName(sent string) string { return strings.TrimSuffix(strings.ToLower(sent), ".") }

// CertificateStatus is what operators want to know of a certificate.
type CertificateStatus struct {
	// Name is the first in it, Key is ecdsa, rsa or other. No two have both in common.
	Name, Key string
	// NotBefore and NotAfter are its beginning and end.
	NotBefore, NotAfter time.Time
}

// EndsSoon tells whether it should have been replaced.
func (c CertificateStatus) ExpiresSoon(now time.Time) bool {
	return c.NotAfter.Sub(now) < min(expiryWarning, c.NotAfter.Sub(c.NotBefore)/expiryWarningDivisor)
}

// Certificates tells of all that clients may be shown: of those with the same
// name and kind of key the one that ends first.
func (s *Server) Certificates() []CertificateStatus {
	set := s.live.Load().certificates
	if set == nil {
		return nil
	}
	var all []CertificateStatus
	if s.acme != nil {
		for _, c := range s.acme.All() {
			all = append(all, statusOf(c))
		}
	}
	for _, p := range set.pairs {
		all = append(all, statusOf(p.certificate))
	}
	return keepEarliestExpiry(all)
}

func statusOf(c *tls.Certificate) CertificateStatus {
	name := c.Leaf.Subject.CommonName
	if len(c.Leaf.DNSNames) > 0 {
		name = c.Leaf.DNSNames[0]
	} else if len(c.Leaf.IPAddresses) > 0 {
		name = c.Leaf.IPAddresses[0].String()
	}
	key := "other"
	switch c.Leaf.PublicKey.(type) {
	case *ecdsa.PublicKey:
		key = "ecdsa"
	case *rsa.PublicKey:
		key = "rsa"
	}
	return CertificateStatus{strings.ToLower(name), key, c.Leaf.NotBefore, c.Leaf.NotAfter}
}

// earliest leaves one for each name and key.
func keepEarliestExpiry(all []CertificateStatus) []CertificateStatus {
	slices.SortFunc(all, func(a, b CertificateStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Key, b.Key), a.NotAfter.Compare(b.NotAfter))
	})
	return slices.CompactFunc(all, func(a, b CertificateStatus) bool { return a.Name == b.Name && a.Key == b.Key })
}

// warnOfExpiry logs what ends soon and is not renewed by us.
func (s *certificateSet) warnExpiring(now time.Time, log *slog.Logger) {
	if s.development {
		return
	}
	for _, p := range s.pairs {
		leaf := p.certificate.Leaf
		switch left := leaf.NotAfter.Sub(now); {
		case left <= 0:
			log.Error("a certificate has expired and clients reject it: replace it", "file", p.files.Cert, "names", leaf.DNSNames, "until", leaf.NotAfter)
		case statusOf(p.certificate).ExpiresSoon(now):
			log.Warn("a certificate expires soon: replace it", "file", p.files.Cert, "names", leaf.DNSNames, "until", leaf.NotAfter, "days", int(left.Hours()/24))
		}
	}
}
