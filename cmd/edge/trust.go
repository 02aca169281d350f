package main

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"edgecdn/server"
)

// trustCmd explains how to trust the development CA.
type trustCmd struct {
	Data string `env:"EDGE_DATA" default:"./data" placeholder:"DIR" help:"Data directory of the node."`
}

// Help implements kong.HelpProvider.
func (c *trustCmd) Help() string {
	return `A node without certificates creates a development CA on its first start, valid only for loopback, localhost, edge.test and the names under hosts. This command prints its path and how to trust it in browsers and tools. It changes nothing.

Examples:

  edge trust
  edge trust --data /var/lib/edge`
}

// Run prints the CA's details and the instructions.
func (c *trustCmd) Run() error { return c.run(os.Stdout, time.Now()) }

func (c *trustCmd) run(stdout io.Writer, now time.Time) error {
	file, err := filepath.Abs(server.DevelopmentCA(findData(c.Data)))
	if err != nil {
		return fmt.Errorf("trust: %w", err)
	}
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("trust: no development CA at %s: pass the node's data directory with --data; a node creates the CA at first start if it has an https listener and no certificates", file)
	}
	if err != nil {
		return fmt.Errorf("trust: %w", err)
	}
	block, _ := pem.Decode(content)
	if block == nil {
		return fmt.Errorf("trust: %s contains no certificate: remove it, and the node creates a new CA at its next start", file)
	}
	ca, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return fmt.Errorf("trust: %s: %w: remove it, and the node creates a new CA at its next start", file, err)
	}
	state := ""
	if now.After(ca.NotAfter) {
		state = " (expired: start the node to create a new CA)"
	}
	_, err = fmt.Fprintf(stdout, "The development CA is %s\n\n  valid for %s\n  until     %s%s\n  SHA-256   %X\n\n%s", file,
		strings.Join(append(ca.PermittedDNSDomains, "loopback addresses"), ", "),
		ca.NotAfter.UTC().Format(time.RFC3339), state, sha256.Sum256(ca.Raw), trustInstructions(shellQuoted(file)))
	return err
}

// trustInstructions returns the commands that trust the CA file on each system.
func trustInstructions(file string) string {
	const name = "edge-development-ca"
	return strings.NewReplacer("FILE", file, "NAME", name).Replace(`The first command trusts the CA, and the second removes it again:

Debian, Ubuntu, Alpine
  sudo cp FILE /usr/local/share/ca-certificates/NAME.crt && sudo update-ca-certificates
  sudo rm /usr/local/share/ca-certificates/NAME.crt && sudo update-ca-certificates --fresh

Fedora, RHEL, SUSE with p11-kit
  sudo trust anchor --store FILE
  sudo trust anchor --remove FILE

macOS
  sudo security add-trusted-cert -d -r trustRoot -k /Library/Keychains/System.keychain FILE
  sudo security remove-trusted-cert -d FILE

Windows, as administrator, with the file copied there
  certutil -addstore -f ROOT development-ca.pem
  certutil -delstore ROOT "edge development CA"

Chromium and Chrome on Linux (certutil is in libnss3-tools or nss-tools)
  certutil -d sql:$HOME/.pki/nssdb -A -t C,, -n NAME -i FILE
  certutil -d sql:$HOME/.pki/nssdb -D -n NAME

Firefox
  Settings, Privacy & Security, Certificates, View Certificates, Authorities, Import

For a single request
  curl --cacert FILE https://localhost:8443/
`)
}

// shellQuoted quotes a path if it contains characters that a shell might interpret.
func shellQuoted(path string) string {
	if !strings.ContainsFunc(path, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("/._-+@:,", r)
	}) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
