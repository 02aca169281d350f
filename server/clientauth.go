package server

// clientauth.go requires client certificates for some hosts (mutual TLS). A handshake requests a
// certificate only if its SNI names such a host. Each request is checked again for its own host,
// because HTTP/2 and HTTP/3 let a client send requests for one host over a connection to another (RFC
// 9113 9.1.1).

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"edgecdn/internal/pemfile"
	"edgecdn/internal/sitefile"
)

// clientAuthority holds the root certificates to which a host's client certificates must chain.
type clientAuthority struct {
	pool  *x509.CertPool
	roots []*x509.Certificate
	fault *sitefile.Fault // if set, there are no roots, so no client is accepted
}

func loadClientAuthority(file string) (*clientAuthority, error) {
	f, err := pemfile.Read(file)
	if err != nil {
		return nil, err
	}
	a := &clientAuthority{pool: x509.NewCertPool()}
	if a.roots, err = f.Certificates(); err != nil {
		return nil, err
	}
	for _, root := range a.roots {
		a.pool.AddCert(root)
	}
	return a, nil
}

func loadClientAuthorities(files []string, tolerance sitefile.Tolerance) (map[string]*clientAuthority, error) {
	var problems []error
	all := make(map[string]*clientAuthority, len(files))
	for _, file := range files {
		if all[file] != nil {
			continue
		}
		var err error
		all[file], err = loadClientAuthority(file)
		if err == nil {
			continue
		}
		fault := sitefile.Fault{Path: file, Err: err}
		if !tolerance.Allows(fault) {
			problems = append(problems, fmt.Errorf("server: client_ca: %w", err))
		}
		all[file] = &clientAuthority{pool: x509.NewCertPool(), fault: &fault} // a nil pool would trust the system's roots
	}
	return all, errors.Join(problems...)
}

// issuedClientCert reports whether a verified chain of the connection ends in one of a's roots.
func (a *clientAuthority) issuedClientCert(state *tls.ConnectionState) bool {
	for _, chain := range state.VerifiedChains {
		top := chain[len(chain)-1].Raw
		for _, root := range a.roots {
			if bytes.Equal(root.Raw, top) {
				return true
			}
		}
	}
	return false
}

// clientCA returns the client_ca file of the host that matches an SNI name, or "".
func (s *Server) clientCA(name string) string {
	if s.hostClientCA == nil {
		return ""
	}
	return s.hostClientCA(serverName(name))
}

// verifyClientCert reports whether the connection's client certificate satisfies a host's client_ca
// file. It checks the verified chains against the current authority, because a reload may have changed
// it since the handshake.
func (s *Server) verifyClientCert(file string, state *tls.ConnectionState) bool {
	authority := s.liveConfig.Load().clientAuthorities[file]
	return authority != nil && s.clientCA(state.ServerName) == file && authority.issuedClientCert(state)
}
