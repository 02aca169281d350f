package server

// certificates.go loads certificates and selects one for each handshake.

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"edgecdn/internal/filechange"
	"edgecdn/internal/pemfile"
	"edgecdn/internal/sitefile"
	"edgecdn/server/certs"
)

// A certificate that edge does not renew is logged as expiring once it has less than a third of its
// lifetime left, but no earlier than expiryWarning before it expires.
const (
	expiryWarning        = 14 * 24 * time.Hour
	expiryWarningDivisor = 3
)

// keyPair is a loaded certificate and its source files.
type keyPair struct {
	files          Certificate
	changeDetector *filechange.Detector  // nil for the development certificate
	fileVersions   [2]filechange.Version // of the Cert and Key files
	fileDigests    [2][sha256.Size]byte
	certificate    *tls.Certificate // nil if the files have never been loaded
	fault          *sitefile.Fault  // set if the configuration was loaded without the files
}

// certificateSet is an immutable set of certificates, indexed by name.
type certificateSet struct {
	pairs  []keyPair
	byName map[string][]*tls.Certificate // in configuration order; wildcards under "*.example.com"
	// fallbackCert is served if no certificate matches the client's name. If it is nil, the handshake
	// fails.
	fallbackCert *tls.Certificate
	// isDevelopment is true if no certificates are configured and the set holds a generated one.
	isDevelopment bool
}

// loadCertificates reads the configured key pairs, or generates a development certificate. It reuses
// the unchanged certificates of previous, which may be nil.
func loadCertificates(config Config, previous *certificateSet, tolerance sitefile.Tolerance,
	log *slog.Logger,
) (*certificateSet, error) {
	if len(config.TLS.Certificates) == 0 && !config.TLS.ACME.Enabled() {
		return developmentCertificateSet(config, log)
	}
	known := map[Certificate]keyPair{}
	if previous != nil {
		for _, p := range previous.pairs {
			known[p.files] = p
		}
	}
	var pairs []keyPair
	var problems []error
	refused := false
	for i, files := range config.TLS.Certificates {
		p, err := loadKeyPairFiles(files, known[files])
		if err != nil {
			p = known[files].withFault(files, err)
			refused = refused || !tolerance.Allows(*p.fault)
			problems = append(problems, fmt.Errorf("server: tls.certificates[%d]: %w", i, err))
		}
		pairs = append(pairs, p)
	}
	servesNoSite := !config.TLS.ACME.Enabled() && !slices.ContainsFunc(pairs, keyPair.isLoaded)
	if refused || servesNoSite {
		return nil, errors.Join(problems...)
	}
	return newCertificates(pairs, config.TLS.Unknown)
}

func (p keyPair) isLoaded() bool { return p.certificate != nil }

// withFault returns the pair that stands in for files that have failed to load. It keeps p's certificate, if any.
func (p keyPair) withFault(files Certificate, err error) keyPair {
	fault := sitefile.NewFault(err, files.Cert, files.Key)
	fault.HasSubstitute = p.isLoaded()
	detector := filechange.New(files.Cert, files.Key)
	return keyPair{files: files, changeDetector: detector, certificate: p.certificate, fault: &fault}
}

// loadedPairs yields the pairs that have a certificate.
func (s *certificateSet) loadedPairs(yield func(keyPair) bool) {
	for _, p := range s.pairs {
		if p.isLoaded() && !yield(p) {
			return
		}
	}
}

// FileFaults yields the certificates and client_ca files that the server does without.
func (s *Server) FileFaults() iter.Seq[sitefile.Fault] {
	live := s.liveConfig.Load()
	var faults []sitefile.Fault
	for _, authority := range live.clientAuthorities {
		if authority.fault != nil {
			faults = append(faults, *authority.fault)
		}
	}
	for i := 0; live.certificates != nil && i < len(live.certificates.pairs); i++ {
		if fault := live.certificates.pairs[i].fault; fault != nil {
			faults = append(faults, *fault)
		}
	}
	return slices.Values(faults)
}

func developmentCertificateSet(config Config, log *slog.Logger) (*certificateSet, error) {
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
		set.isDevelopment = true
	}
	return set, err
}

// loadKeyPairFiles reads a key pair. Parsing and matching a key is expensive, so it reuses the previous
// certificate if the versions or the contents of both files are unchanged.
func loadKeyPairFiles(files Certificate, previous keyPair) (keyPair, error) {
	versions := [2]filechange.Version{filechange.VersionOf(files.Cert), filechange.VersionOf(files.Key)}
	if versions[0].Same(previous.fileVersions[0]) && versions[1].Same(previous.fileVersions[1]) {
		return previous, nil
	}
	p := keyPair{files: files, fileVersions: versions, changeDetector: filechange.New(files.Cert, files.Key)}
	chain, err := pemfile.Read(files.Cert)
	if err != nil {
		return keyPair{}, err
	}
	key, err := pemfile.Read(files.Key)
	if err != nil {
		return keyPair{}, err
	}
	if p.fileDigests = [2][sha256.Size]byte{sha256.Sum256(chain.Text), sha256.Sum256(key.Text)}; p.fileDigests == previous.fileDigests {
		p.certificate = previous.certificate
		return p, nil
	}
	loaded, err := pemfile.KeyPair(chain, key)
	p.certificate = &loaded
	return p, err
}

// newCertificates indexes pairs by name. unknown is the value of TLS.Unknown.
func newCertificates(pairs []keyPair, unknown string) (*certificateSet, error) {
	s := &certificateSet{pairs: pairs, byName: map[string][]*tls.Certificate{}}
	for p := range s.loadedPairs {
		for _, name := range p.certificate.Leaf.DNSNames {
			name = strings.ToLower(name)
			s.byName[name] = append(s.byName[name], p.certificate)
		}
		for _, address := range p.certificate.Leaf.IPAddresses {
			s.byName[address.String()] = append(s.byName[address.String()], p.certificate)
		}
	}
	switch unknown {
	case "", unknownSNIServeFirst:
		if len(pairs) > 0 {
			s.fallbackCert = pairs[0].certificate // nil if it is not loaded: another site's is no better
		}
	case unknownSNIRefuse:
	default:
		named := s.forName(strings.ToLower(unknown))
		if len(named) == 0 && slices.ContainsFunc(pairs, func(p keyPair) bool { return !p.isLoaded() }) {
			break // that pair may have the name
		}
		if len(named) == 0 {
			return nil, fmt.Errorf("server: tls.unknown: no certificate covers %q: add one under tls.certificates, or use first or refuse", unknown)
		}
		s.fallbackCert = named[0]
	}
	return s, nil
}

// forName returns the certificates for a lower-case name, exact matches before wildcards.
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

// choose selects a certificate by SNI or, without SNI, by the connection's local address. Exact matches
// come before wildcards; it takes the first candidate that the client supports and that has not
// expired. A nil result ends the handshake with the alert unrecognized_name (RFC 6066 3).
func (s *certificateSet) choose(hello *tls.ClientHelloInfo, managed *certs.Manager) (chosen *tls.Certificate, known bool) {
	candidates := s.candidates(hello)
	if managed != nil {
		candidates = append(slices.Clip(candidates), managed.Certificates(serverName(hello.ServerName))...)
	}
	if len(candidates) == 0 {
		return s.fallbackCert, false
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
	return cmp.Or(usable, candidates[0]), true // if none is usable, crypto/tls reports why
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
		return nil // not an IP socket
	}
	return s.byName[host]
}

// serverName normalises the server name of a ClientHello for comparison.
func serverName(sent string) string { return strings.TrimSuffix(strings.ToLower(sent), ".") }

// CertificateStatus summarises a certificate for operators.
type CertificateStatus struct {
	// Name is the certificate's first name, and Key is ecdsa, rsa or other. Together they are unique in
	// the result of Server.Certificates.
	Name, Key string
	// NotBefore and NotAfter bound the validity period.
	NotBefore, NotAfter time.Time
	// IsDevelopment marks the development certificate, which the server replaces itself.
	IsDevelopment bool
}

// ExpiresSoon reports whether the certificate is close enough to expiry to need replacing.
func (c CertificateStatus) ExpiresSoon(now time.Time) bool {
	return !c.IsDevelopment && c.NotAfter.Sub(now) < min(expiryWarning, c.NotAfter.Sub(c.NotBefore)/expiryWarningDivisor)
}

// Certificates returns the status of all certificates that may be served. If several have the same name
// and key type, it lists only the one that expires first.
func (s *Server) Certificates() []CertificateStatus {
	set := s.liveConfig.Load().certificates
	if set == nil {
		return nil
	}
	var all []CertificateStatus
	if s.acme != nil {
		for _, c := range s.acme.All() {
			all = append(all, certificateStatusOf(c))
		}
	}
	for p := range set.loadedPairs {
		status := certificateStatusOf(p.certificate)
		status.IsDevelopment = set.isDevelopment
		all = append(all, status)
	}
	return keepEarliestExpiry(all)
}

func certificateStatusOf(c *tls.Certificate) CertificateStatus {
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
	return CertificateStatus{Name: strings.ToLower(name), Key: key, NotBefore: c.Leaf.NotBefore, NotAfter: c.Leaf.NotAfter}
}

// keepEarliestExpiry keeps, for each name and key type, only the certificate that expires first.
func keepEarliestExpiry(all []CertificateStatus) []CertificateStatus {
	slices.SortFunc(all, func(a, b CertificateStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Key, b.Key), a.NotAfter.Compare(b.NotAfter))
	})
	return slices.CompactFunc(all, func(a, b CertificateStatus) bool { return a.Name == b.Name && a.Key == b.Key })
}

// warnExpiring logs the certificate files that have expired or will expire soon.
func (s *certificateSet) warnExpiring(now time.Time, log *slog.Logger) {
	if s.isDevelopment {
		return
	}
	for p := range s.loadedPairs {
		leaf := p.certificate.Leaf
		switch left := leaf.NotAfter.Sub(now); {
		case left <= 0:
			log.Error("a certificate has expired and clients reject it: replace it", "file", p.files.Cert, "names", leaf.DNSNames, "until", leaf.NotAfter)
		case certificateStatusOf(p.certificate).ExpiresSoon(now):
			log.Warn("a certificate expires soon: replace it", "file", p.files.Cert, "names", leaf.DNSNames, "until", leaf.NotAfter, "days", int(left.Hours()/24))
		}
	}
}
