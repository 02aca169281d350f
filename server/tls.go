package server

// tls.go says how hands are shaken: one immutable tls.Config for each way, made
// with the configuration and chosen by the name that a client asks for.

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"

	"edgecdn/certs"
)

// TLS says which certificates to show, and to whom.
type TLS struct {
	// Certificate files, selected by SNI and reloaded within seconds of a change. If several match, the
	// first that the client supports is used. Without files or `acme`, the node generates a development
	// certificate for loopback and the names under `hosts`.
	Certificates []Certificate `yaml:"certificates"`
	// Behaviour when SNI is missing or matches no certificate: `first` serves the first certificate,
	// `refuse` aborts with `unrecognized_name`, and a host name serves that name's certificate. Default:
	// first.
	Unknown string `yaml:"unknown"`
	// Obtains and renews certificates from an ACME CA such as Let's Encrypt. Certificate files take
	// precedence.
	ACME certs.ACME `yaml:"acme"`
	// Shares ACME certificates, their keys, the account and challenges across the cluster. Keys from
	// certificate files are never shared. Default: true.
	Share *bool `yaml:"share"`
}

// Certificate is a chain and its key, both in PEM files.
type Certificate struct {
	// PEM file with the certificate chain, leaf first.
	Cert string `yaml:"cert"`
	// PEM file with the certificate's private key.
	Key string `yaml:"key"`
}

// What TLS.Unknown may say beside a name.
const (
	unknownFirst  = "first"
	unknownRefuse = "refuse"
)

// certificatesMax bounds what is looked at every few seconds.
const certificatesMax = 10_000

func (t *TLS) validate(report func(path, problem string)) {
	if len(t.Certificates) > certificatesMax {
		report("certificates", fmt.Sprintf("too many certificates (%d): the limit is %d", len(t.Certificates), certificatesMax))
		return
	}
	t.ACME.Validate(func(path, problem string) { report("acme."+path, problem) })
	for i, certificate := range t.Certificates {
		if certificate.Cert == "" {
			report(fmt.Sprintf("certificates[%d].cert", i), "is missing: name the PEM file with the certificate chain")
		}
		if certificate.Key == "" {
			report(fmt.Sprintf("certificates[%d].key", i), "is missing: name the PEM file with the private key")
		}
	}
}

// TLSStats counts what handshakes and certificates come to. Handshakes that fail
// are counted by gate.Stats.
type TLSStats struct {
	// Resumed counts connections over TCP that a session ticket made cheap.
	Resumed atomic.Uint64
	// UnknownNames counts handshakes for a name in no certificate, or for none.
	UnknownNames atomic.Uint64
	// Reloaded counts certificates whose files changed and were read again.
	Reloaded atomic.Uint64
	// ReloadsFailed counts changed files that could not be read: the certificate
	// before stays.
	ReloadsFailed atomic.Uint64
}

// way is how hands are shaken for some hosts.
type transportConfigs struct{ tcp, quic *tls.Config }

// handshakes are the ways under one configuration, by the file of the hosts'
// client_ca, "" for hosts without.
type tlsConfigsByCA map[string]transportConfigs

// newHandshakes makes the ways for the certificates that hold at each handshake.
func (s *Server) newTLSConfigs(authorities map[string]*clientAuthority) tlsConfigsByCA {
	config := func(authority *clientAuthority, minVersion uint16, protocols ...string) *tls.Config {
		c := &tls.Config{MinVersion: minVersion, NextProtos: protocols, GetCertificate: s.getCertificate}
		if authority != nil {
			c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, authority.pool
		}
		return c
	}
	configs := tlsConfigsByCA{}
	add := func(file string, authority *clientAuthority) {
		configs[file] = transportConfigs{tcp: config(authority, tls.VersionTLS12, "h2", "http/1.1"), quic: config(authority, tls.VersionTLS13, "h3")}
	}
	add("", nil)
	for file, authority := range authorities {
		add(file, authority)
	}
	return configs
}

// certificate is a tls.Config's GetCertificate.
func (s *Server) getCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	set := s.live.Load().certificates
	if set == nil {
		return nil, nil // a reload is adding or removing the only stream that decrypts
	}
	chosen, known := set.choose(hello, s.acme)
	if !known {
		s.stats.TLS.UnknownNames.Add(1)
	}
	return chosen, nil // neither makes crypto/tls say unrecognized_name
}

// tlsConfig returns what a listener shakes hands with. It only asks which way
// holds now: suites, versions and the exchange of keys, hybrid with ML-KEM
// included, are crypto/tls's own.
func (s *Server) tlsConfig(quic bool) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if !quic {
				if s.offerToStreams(hello) {
					return nil, errClaimed
				}
				if challenge := s.alpnChallenge(hello); challenge != nil {
					return challenge, nil
				}
			}
			file := s.clientCA(hello.ServerName)
			chosen, ok := s.live.Load().tlsConfigs[file]
			if !ok {
				// In the middle of a reload: who comes again finds it done.
				return nil, fmt.Errorf("server: client_ca %s is not loaded", file)
			}
			if quic {
				return chosen.quic, nil
			}
			return chosen.tcp, nil
		},
	}
}
