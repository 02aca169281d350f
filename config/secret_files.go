package config

// secret_files.go finds the secrets and certificates that a node would refuse when it reads them.

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"edgecdn/admin"
	"edgecdn/internal/pemfile"
	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
)

// secretFileBytesMax is no less than the limit of any reader of these files.
const secretFileBytesMax = 16 * unit.MiB

// secretFileKeys matches the keys of files with secrets, passwords or trusted keys, except those of a key pair.
var secretFileKeys = regexp.MustCompile(
	`\.(secret_file|users_file|url_file|client_ca|ca_root|cloudfront_keys\.\w+)$|^origins\..*\.ca$`)

// CheckSecretFiles returns an error for each secret file with a NUL byte, and each certificate that does not load with
// its key. It skips files that cannot be read, since a configuration may be checked on another machine.
// Load does not call it: a running node keeps its previous certificates and webhook.
func (c *Config) CheckSecretFiles() error {
	var problems []string
	report := func(path string, err error) {
		local, _ := c.files.localPath(path)
		problems = append(problems, fmt.Sprintf("%s: %s: %v", c.Position(path), local, err))
	}
	checkKeyPair("admin.tls", c.Admin.TLS.Cert, c.Admin.TLS.Key, report)
	if c.Admin.UsesTokenFile() {
		checkNULByte("data", filepath.Join(c.Data, admin.TokenFile), report)
	}
	if !c.dnsOnly {
		for i, pair := range c.Server.TLS.Certificates {
			checkKeyPair("server.tls.certificates["+strconv.Itoa(i)+"]", pair.Cert, pair.Key, report)
		}
		for name, o := range c.Origins {
			checkKeyPair(joinPath("origins", name)+".certificate", o.Certificate, o.Key, report)
		}
		c.checkNamedFiles(report)
	}
	if len(problems) == 0 {
		return nil
	}
	slices.Sort(problems)
	return errors.New(strings.Join(problems[:min(len(problems), problemsMax)], "\n"))
}

func (c *Config) checkNamedFiles(report func(path string, err error)) {
	checked := map[string]bool{}
	for path, v := range c.values(false) {
		if v.Kind() != reflect.String || checked[v.String()] || !secretFileKeys.MatchString(path) {
			continue
		}
		checked[v.String()] = true
		checkNULByte(path, v.String(), report)
	}
}

func checkNULByte(path, file string, report func(path string, err error)) {
	if _, err := textfile.Read(file, secretFileBytesMax); errors.Is(err, textfile.ErrNUL) {
		report(path, err)
	}
}

func checkKeyPair(path, certificateFile, keyFile string, report func(path string, err error)) {
	certificate, certificateErr := pemfile.Read(certificateFile)
	key, keyErr := pemfile.Read(keyFile)
	switch {
	case errors.Is(certificateErr, textfile.ErrNUL):
		report(path, certificateErr)
	case errors.Is(keyErr, textfile.ErrNUL):
		report(path, keyErr)
	case certificateErr == nil && keyErr == nil:
		if _, err := pemfile.KeyPair(certificate, key); err != nil {
			report(path, err)
		}
	}
}
