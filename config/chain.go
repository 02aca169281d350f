package config

// chain.go warns of a certificate file that lacks its intermediate.

import (
	"strings"

	"edgecdn/internal/pemfile"
)

// pemUse is a PEM file in one role. The same file may be both a served certificate and its key.
type pemUse struct {
	file     string
	isServed bool
}

// newPEMUse returns the use of a file by the key at path.
func newPEMUse(path, file string) pemUse {
	return pemUse{file: file, isServed: strings.HasPrefix(path, "server.tls.") && strings.HasSuffix(path, ".cert")}
}

// chainWarning returns the warning about a chain that clients get, or "".
func (u pemUse) chainWarning(f pemfile.File) string {
	if !u.isServed {
		return ""
	}
	return pemfile.ChainWarning(f.Chain())
}
