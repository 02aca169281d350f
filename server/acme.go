package server

// acme.go serves the certificates and challenges of package certs on the listeners.

import (
	"context"
	"crypto/tls"
	"strings"
	"time"

	"edgecdn/internal/authority"
	"edgecdn/server/certs"
	"edgecdn/server/gate"
)

// acmeProtocol is the ALPN name of TLS-ALPN-01.
const acmeProtocol = "acme-tls/1"

// handshakeReserve is the time that a handshake keeps for itself when it waits for a certificate.
const handshakeReserve = time.Second

// demandCertificate tries to get the certificate that a client asks for, and reports whether one may still follow.
// QUIC does not wait, and browsers then use TCP.
func (s *Server) demandCertificate(hello *tls.ClientHelloInfo) (pending bool) {
	c, isTCP := hello.Conn.(*conn)
	if !isTCP {
		return true
	}
	ctx, cancel := context.WithDeadline(hello.Context(), c.handshakeDeadline.Add(-handshakeReserve))
	defer cancel()
	c.stopWaiting.Store(&cancel)
	if c.connections.Stopping() {
		return true // Abort may have come first
	}
	return s.acme.Demand(ctx, serverName(hello.ServerName), s.gate.NetworkOf(addrOf(c)))
}

// httpChallenge implements gate.Hooks.Challenge.
func (s *Server) httpChallenge(host, target string) (string, bool) {
	if s.acme == nil {
		return "", false
	}
	response := s.acme.HTTPChallenge(serverName(authority.WithoutPort(host)), strings.TrimPrefix(target, gate.ChallengePath))
	return response, response != ""
}

// alpnChallenge returns the TLS configuration for a CA that is validating a name with TLS-ALPN-01, and
// nil for all other clients. The connection is closed after the handshake.
func (s *Server) alpnChallenge(hello *tls.ClientHelloInfo) *tls.Config {
	if len(hello.SupportedProtos) != 1 || hello.SupportedProtos[0] != acmeProtocol || s.acme == nil {
		return nil
	}
	certificate := s.acme.ALPNChallenge(serverName(hello.ServerName))
	if certificate == nil {
		return nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{acmeProtocol},
		Certificates: []tls.Certificate{*certificate}, SessionTicketsDisabled: true,
	}
}

// HasCertificateFile reports whether one of tls.certificates covers name, which must be in lower case.
func (s *Server) HasCertificateFile(name string) bool {
	set := s.liveConfig.Load().certificates
	return set != nil && !set.isDevelopment && len(set.forName(name)) > 0
}

// CertificateFiles describes the certificates that do not come from ACME.
func (s *Server) CertificateFiles() (all []certs.Status) {
	set := s.liveConfig.Load().certificates
	if set == nil {
		return nil
	}
	source := certs.SourceFile
	if set.isDevelopment {
		source = certs.SourceDevelopment
	}
	for p := range set.loadedPairs {
		all = append(all, certs.Describe(certificateStatusOf(p.certificate).Name, source, p.certificate.Leaf))
	}
	return all
}
