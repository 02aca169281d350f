package server

// devcert.go makes a certificate authority and a certificate for loopback and the
// configured hosts, so that HTTPS works before there is a real one. Whoever wants
// browsers to agree trusts the authority's file; it is bound to those names, so that its
// key, if it leaks, can forge nothing else.

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/caddyserver/certmagic"

	"edgecdn/internal/durable"
)

const (
	authorityLifetime   = 365 * 24 * time.Hour
	developmentLifetime = 30 * 24 * time.Hour
	// renewBefore is how long before their end certificates are made anew.
	renewBefore = 7 * 24 * time.Hour
	// maxDevelopmentNames bounds the size of the certificate.
	maxDevelopmentNames = 100
)

// DevelopmentCA returns the file of the certificate authority that a node whose
// data directory is data makes when no certificate is configured.
func DevelopmentCA(data string) string { return filepath.Join(data, "tls", "development-ca.pem") }

// developmentNames are what a development certificate is for.
type developmentNames struct {
	dns []string
	ips []net.IP
}

// namesOf takes the hosts' names into those of loopback, as many as fit. Patterns that no
// certificate can have, such as "*", are left out.
func developmentNamesFor(hosts []string) developmentNames {
	names := developmentNames{dns: []string{"localhost", "edge.test", "*.edge.test"}, ips: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}}
	for _, host := range hosts {
		host = strings.ToLower(strings.TrimSuffix(host, "."))
		domain := strings.TrimPrefix(host, "*.")
		ip := net.ParseIP(strings.Trim(host, "[]"))
		switch {
		case len(names.dns)+len(names.ips) >= maxDevelopmentNames:
			return names
		case ip != nil && !slices.ContainsFunc(names.ips, ip.Equal):
			names.ips = append(names.ips, ip)
		case ip == nil && certmagic.SubjectQualifiesForCert(domain) && !strings.Contains(domain, "*") && !slices.Contains(names.dns, host):
			names.dns = append(names.dns, host)
		}
	}
	return names
}

// covers reports whether a certificate is good for all of the names.
func (n *developmentNames) covers(leaf *x509.Certificate) bool {
	for _, name := range n.dns {
		if !slices.Contains(leaf.DNSNames, name) {
			return false
		}
	}
	for _, ip := range n.ips {
		if !slices.ContainsFunc(leaf.IPAddresses, ip.Equal) {
			return false
		}
	}
	return true
}

// permits reports whether an authority may sign for all of the names.
func (n *developmentNames) permits(ca *x509.Certificate) bool {
	for _, name := range n.dns {
		name = strings.TrimPrefix(name, "*.")
		if !slices.ContainsFunc(ca.PermittedDNSDomains, func(domain string) bool { return name == domain || strings.HasSuffix(name, "."+domain) }) {
			return false
		}
	}
	for _, ip := range n.ips {
		if !slices.ContainsFunc(ca.PermittedIPRanges, func(r *net.IPNet) bool { return r.Contains(ip) }) {
			return false
		}
	}
	return true
}

// developmentCertificate returns the certificate for hosts that is kept in dir, making it
// and its authority when they are missing, near their end or not good for all names.
// If only the files fail, it returns a certificate together with the error.
func developmentCertificate(dir string, hosts []string, now time.Time) (pair *tls.Certificate, created bool, err error) {
	names := developmentNamesFor(hosts)
	caCert, caKey := filepath.Join(dir, "development-ca.pem"), filepath.Join(dir, "development-ca.key")
	cert, key := filepath.Join(dir, "development.pem"), filepath.Join(dir, "development.key")
	ca, caErr := loadPair(caCert, caKey, now)
	switch {
	case caErr != nil: // clients may trust this authority, so it is not replaced
		pair, err = generatePair(cert, key, developmentTemplate(now, names), nil)
		return pair, true, errors.Join(caErr, err)
	case ca == nil || !names.permits(ca.Leaf):
		if ca, caErr = generatePair(caCert, caKey, authorityTemplate(now, names), nil); ca == nil {
			return nil, false, caErr
		}
	default:
		pair, _ = loadPair(cert, key, now) // an unreadable one is replaced
		if pair != nil && names.covers(pair.Leaf) && pair.Leaf.CheckSignatureFrom(ca.Leaf) == nil {
			return pair, false, nil
		}
	}
	pair, err = generatePair(cert, key, developmentTemplate(now, names), ca)
	return pair, true, errors.Join(caErr, err)
}

// loadPair returns nil without an error where a pair must be made: it is
// missing, broken or near its end.
func loadPair(cert, key string, now time.Time) (*tls.Certificate, error) {
	certPEM, err := os.ReadFile(cert)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	keyPEM, err := os.ReadFile(key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil || now.After(pair.Leaf.NotAfter.Add(-renewBefore)) || now.Before(pair.Leaf.NotBefore) {
		return nil, nil
	}
	return &pair, nil
}

func authorityTemplate(now time.Time, names developmentNames) *x509.Certificate {
	domains := make([]string, 0, len(names.dns))
	for _, name := range names.dns {
		domains = append(domains, strings.TrimPrefix(name, "*."))
	}
	slices.Sort(domains)
	_, loopback, _ := net.ParseCIDR("127.0.0.0/8")
	ranges := []*net.IPNet{loopback}
	for _, ip := range names.ips {
		if four := ip.To4(); four != nil {
			ip = four
		}
		ranges = append(ranges, &net.IPNet{IP: ip, Mask: net.CIDRMask(8*len(ip), 8*len(ip))})
	}
	return &x509.Certificate{
		Subject:                     pkix.Name{CommonName: "edge development CA", Organization: []string{"edge"}},
		NotBefore:                   now.Add(-time.Hour),
		NotAfter:                    now.Add(authorityLifetime),
		IsCA:                        true,
		BasicConstraintsValid:       true,
		MaxPathLenZero:              true,
		KeyUsage:                    x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		PermittedDNSDomainsCritical: true,
		PermittedDNSDomains:         slices.Compact(domains),
		PermittedIPRanges:           ranges,
	}
}

func developmentTemplate(now time.Time, names developmentNames) *x509.Certificate {
	return &x509.Certificate{
		Subject:     pkix.Name{CommonName: "localhost", Organization: []string{"edge development"}},
		NotBefore:   now.Add(-time.Hour),
		NotAfter:    now.Add(developmentLifetime),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		DNSNames:    names.dns,
		IPAddresses: names.ips,
	}
}

// makePair signs template with ca, or with its own key where ca is nil, and
// keeps both in files. The chain holds the leaf alone: who trusts the authority
// has it. If only the files fail, it returns the pair together with the error.
func generatePair(cert, key string, template *x509.Certificate, ca *tls.Certificate) (*tls.Certificate, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return nil, err
	}
	parent, signer := template, any(private)
	if ca != nil {
		parent, signer = ca.Leaf, ca.PrivateKey
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &private.PublicKey, signer)
	if err != nil {
		return nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, err
	}
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	if err := saveFile(key, keyPEM, 0o600); err != nil {
		return &pair, err
	}
	return &pair, saveFile(cert, certPEM, 0o644)
}

// keep writes a file and, where it is missing, the directory around it.
func saveFile(path string, content []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, content, mode)
}
