package main

// keyexchange.go chooses the key exchange of the clients. The defaults depend on the release of Go and on the
// machine's OpenSSL, and can be P-384. That costs OpenSSL 3.0 several times as much as X25519, and would flatter edge.

import (
	"crypto/tls"
	"os"
	"path/filepath"
)

// newClientTLS returns a configuration that offers X25519 with and without ML-KEM, as browsers do. It does not
// verify certificates, because they are self-signed for this run.
func newClientTLS(protocols ...string) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true,
		NextProtos:         protocols,
		// With TLS 1.2, OpenSSL refuses a client that does not list P-256, the curve of the certificate.
		CurvePreferences: []tls.CurveID{tls.X25519MLKEM768, tls.X25519, tls.CurveP256},
	}
}

// wrkOpenSSLConfig makes wrk offer X25519, for which it has no flag. h2load does so by default.
const wrkOpenSSLConfig = `openssl_conf = init
[init]
ssl_conf = ssl
[ssl]
system_default = client
[client]
Groups = X25519
`

// wrkEnvironment writes wrkOpenSSLConfig into dir, and returns an environment that names it.
func wrkEnvironment(dir string) ([]string, error) {
	file := filepath.Join(dir, "wrk-openssl.cnf")
	if err := os.WriteFile(file, []byte(wrkOpenSSLConfig), 0o600); err != nil {
		return nil, err
	}
	return append(os.Environ(), "OPENSSL_CONF="+file), nil
}
