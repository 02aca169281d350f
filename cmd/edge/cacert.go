package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"

	"edgecdn/internal/pemfile"
)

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
		Transport:     &http.Transport{DisableKeepAlives: true, TLSClientConfig: conf},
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

// connectionError describes a failed request to the admin listener at base.
func connectionError(base string, err error) error {
	fix := ""
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		fix = "; pass the CA's certificate with --cacert or EDGE_CACERT"
	} else if errors.Is(err, http.ErrSchemeMismatch) {
		fix = "; configure admin.tls on the node"
	}
	return fmt.Errorf("cannot reach a node at %s: %w%s", base, errors.Unwrap(err), fix)
}
