package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"edgecdn/internal/pemfile"
)

const connectTimeout = 10 * time.Second

// errNoConnection means that a node has received no part of the request.
var errNoConnection = errors.New("cannot reach a node")

// client returns a client for the admin listener. It uses no proxy and follows no redirect,
// so the token goes only to the node.
func (f nodeFlags) client() (*http.Client, error) {
	conf := new(tls.Config)
	if f.CACert != "" {
		conf.RootCAs = x509.NewCertPool()
		if err := addCAs(conf.RootCAs, f.CACert); err != nil {
			return nil, fmt.Errorf("--cacert: %w", err)
		}
	}
	return &http.Client{
		Transport: &http.Transport{
			DialContext:       (&net.Dialer{Timeout: connectTimeout}).DialContext,
			DisableKeepAlives: true, TLSClientConfig: conf, TLSHandshakeTimeout: connectTimeout,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

func addCAs(pool *x509.CertPool, file string) error {
	pem, err := pemfile.Read(file)
	if err != nil {
		return err
	}
	certificates, err := pem.Certificates()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return err
}

// connectionError describes a failure to connect to the admin listener at base.
func connectionError(base string, err error) error {
	fix := ""
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		fix = "; pass the CA's certificate with --cacert or EDGE_CACERT"
	} else if errors.Is(err, http.ErrSchemeMismatch) {
		fix = "; configure admin.tls on the node"
	}
	return fmt.Errorf("%w at %s: %w%s", errNoConnection, base, errors.Unwrap(err), fix)
}
