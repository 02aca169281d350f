package certs

// settings.go derives the set of managed names from the configuration.

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/mholt/acmez/v3/acme"

	"edgecdn/internal/pemfile"
	"edgecdn/internal/sitefile"
	"edgecdn/internal/textfile"
)

// Config holds the settings that a reload can change.
type Config struct {
	ACME ACME
	// Share is server.tls.share.
	Share bool
	// HostNames are the names under hosts.
	HostNames []string
	// Tolerance lets the node do without ACME.Files. It may be nil.
	Tolerance sitefile.Tolerance
}

// settings is a prepared Config. It is immutable.
type settings struct {
	ACME
	shareWithPeers bool
	caID           string         // the CA's name in paths and records
	roots          *x509.CertPool // nil means the system roots
	// externalAccount is nil without EAB.
	externalAccount *acme.EAB
	fault           *sitefile.Fault // if set, every request to the CA fails
	// names holds the names that are ordered and served. wildcardCoveredHosts holds the hosts under a
	// wildcard in names. A covered host gets no new certificate, but an existing one is served and
	// renewed until the wildcard has been issued.
	names, wildcardCoveredHosts map[string]bool
	allNames                    []string // the union of names and wildcardCoveredHosts
	// orderMethodHash is a hash of the settings that determine how orders are placed. digest also
	// includes the names and Ask.
	orderMethodHash, digest string
	// askHash is like orderMethodHash, but includes Ask. It and application are set only with Ask.
	askHash     string
	application *application
}

func newSettings(cfg Config, hasFile func(name string) bool) (*settings, error) {
	s := &settings{ACME: cfg.ACME, shareWithPeers: cfg.Share, names: map[string]bool{}, wildcardCoveredHosts: map[string]bool{}}
	s.CA, s.Delegate, s.Email = cmp.Or(s.CA, defaultCA), canonicalName(s.Delegate), strings.ToLower(strings.TrimSpace(s.Email))
	s.caID = caDirectoryName(s.CA)
	for _, name := range s.Names {
		s.names[name] = true
	}
	if s.Hosts {
		s.addHosts(cfg.HostNames, hasFile)
	}
	if len(s.names) > namesMax {
		return nil, fmt.Errorf("server.tls.acme.hosts: too many names (%d): the limit is %d", len(s.names), namesMax)
	}
	s.allNames = slices.AppendSeq(slices.Collect(maps.Keys(s.names)), maps.Keys(s.wildcardCoveredHosts))
	method := fmt.Appendln(nil, s.CA, s.Email, s.Challenge, s.Delegate)
	method, err := s.readFiles(method)
	if err != nil {
		fault := sitefile.NewFault(err, s.Files()...)
		if !cfg.Tolerance.Allows(fault) {
			return nil, err
		}
		s.fault = &fault
		method = []byte("no orders") // so that no peer waits for this node, or for the retry of its failed orders
	}
	s.orderMethodHash = checksum(method)
	if s.Ask != nil {
		method = fmt.Appendln(method, s.Ask.Origin, s.Ask.Path)
		s.askHash = checksum(method)
	}
	s.digest = checksum(fmt.Append(method, slices.Sorted(maps.Keys(s.names))))
	return s, nil
}

// Files returns the paths of the files that requests to the CA need.
func (a *ACME) Files() (paths []string) {
	if a.CARoot != "" {
		paths = append(paths, a.CARoot)
	}
	if a.EAB != nil {
		paths = append(paths, a.EAB.SecretFile)
	}
	return paths
}

// readFiles sets the roots and the external account, and appends them to method.
func (s *settings) readFiles(method []byte) ([]byte, error) {
	if s.CARoot != "" {
		roots, err := readRoots(s.CARoot)
		if err != nil {
			return nil, fmt.Errorf("server.tls.acme.ca_root: %w", err)
		}
		s.roots = x509.NewCertPool()
		for _, root := range roots {
			s.roots.AddCert(root)
			method = append(method, root.Raw...)
		}
	}
	if s.EAB != nil {
		secret, err := readMACKey(s.EAB.SecretFile)
		if err != nil {
			return nil, fmt.Errorf("server.tls.acme.eab.secret_file: %w", err)
		}
		s.externalAccount = &acme.EAB{KeyID: s.EAB.KeyID, MACKey: secret}
		method = fmt.Appendln(method, s.EAB.KeyID, secret)
	}
	return method, nil
}

// FileFaults yields the file for lack of which the node sends the CA no request. It still serves its certificates.
func (m *Manager) FileFaults(yield func(sitefile.Fault) bool) {
	if fault := m.settings.Load().fault; fault != nil {
		yield(*fault)
	}
}

func readRoots(path string) ([]*x509.Certificate, error) {
	file, err := pemfile.Read(path)
	if err != nil {
		return nil, err
	}
	return file.Certificates()
}

// readMACKey returns the key in a file as base64url without padding.
func readMACKey(path string) (string, error) {
	text, err := textfile.ReadSecret(path)
	if err != nil {
		return "", err
	}
	text = strings.NewReplacer("+", "-", "/", "_").Replace(strings.TrimRight(text, "="))
	// The decoder skips line breaks, so it would join a key ID and a key on separate lines.
	if key, err := base64.RawURLEncoding.DecodeString(text); err != nil || len(key) == 0 || strings.ContainsAny(text, "\r\n") {
		return "", fmt.Errorf("%s must contain only the HMAC key, in base64url or base64, on one line", path)
	}
	return text, nil
}

func (s *settings) addHosts(hosts []string, hasFile func(name string) bool) {
	var added []string
	for _, name := range hosts {
		if name = canonicalName(name); validName(name) && !s.names[name] && !hasFile(name) {
			s.names[name] = true
			added = append(added, name)
		}
	}
	for _, name := range added {
		if !isWildcard(name) && s.names[wildcardOf(name)] {
			delete(s.names, name)
			s.wildcardCoveredHosts[name] = true
		}
	}
}

func (s *settings) hasName(name string) bool { return s.names[name] || s.wildcardCoveredHosts[name] }

// isOnDemand reports whether a name's orders need the application's approval.
func (s *settings) isOnDemand(name string) bool {
	return s.Ask != nil && !s.hasName(name) && !isWildcard(name)
}

// mayOrderOnDemand reports whether a name on demand may get its first certificate.
func (s *settings) mayOrderOnDemand(name string) bool {
	return s.isOnDemand(name) && validName(name) && !s.names[wildcardOf(name)] && !needsPrivateCA(s.CA, name)
}

// coversHosts reports whether name is a wildcard that covers a host in s.wildcardCoveredHosts.
func (s *settings) coversHosts(name string) bool {
	return isWildcard(name) && slices.ContainsFunc(s.allNames, func(host string) bool { return s.wildcardCoveredHosts[host] && wildcardOf(host) == name })
}

// recordKey identifies the configured CA's record for a name.
func (s *settings) recordKey(name string) key { return key{CA: s.caID, Name: name} }

const nameBytesMax = 253

var namePattern = regexp.MustCompile(`^(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)+$`)

func validName(name string) bool {
	_, notAddress := netip.ParseAddr(name)
	return notAddress != nil && len(name) <= nameBytesMax && namePattern.MatchString(name)
}

var (
	publicCAPattern    = regexp.MustCompile(`^https://[^/]*\b(api\.letsencrypt\.org|acme\.zerossl\.com|api\.pki\.goog|api\.buypass\.com|acme\.ssl\.com)[:/]`)
	privateNamePattern = regexp.MustCompile(`\.(localhost|local|internal|home\.arpa)$|^\*\.[^.]+$`)
)

// needsPrivateCA reports whether ca is a public CA, and name one that it may not certify.
func needsPrivateCA(ca, name string) bool {
	return publicCAPattern.MatchString(ca) && privateNamePattern.MatchString(name)
}

func canonicalName(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

func isWildcard(name string) bool { return strings.HasPrefix(name, "*.") }

// wildcardOf returns the wildcard that covers a name.
func wildcardOf(name string) string {
	_, parent, _ := strings.Cut(name, ".")
	return "*." + parent
}

func checksum(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

var (
	storageEscapes = strings.NewReplacer("..", "", " ", "_", ":", "-", "*", "wildcard_", "+", "_plus_")
	notInStorage   = regexp.MustCompile(`[^a-z0-9_@.-]`)
)

// storageName returns text as it appears in the names of stored files and accounts. It must not change.
func storageName(text string) string {
	return notInStorage.ReplaceAllString(storageEscapes.Replace(strings.ToLower(strings.TrimSpace(text))), "")
}

// caDirectoryName returns the name of the directory for a CA's records. It must not change.
func caDirectoryName(ca string) string {
	u, err := url.Parse(ca)
	if err != nil {
		return storageName(ca)
	}
	path := strings.Trim(strings.NewReplacer("/", "-", `\`, "-").Replace(u.Path), "-")
	return storageName(strings.TrimSuffix(u.Host+"-"+path, "-"))
}
