package certs

// config.go defines the server.tls.acme section of the configuration.

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strings"

	"edgecdn/internal/authority"
)

// ACME selects the certificates that are ordered from a certificate authority (CA).
type ACME struct {
	// Names to obtain one certificate each for. A name must resolve to a cluster node on port 80 (HTTP-01)
	// or 443 (TLS-ALPN-01). Wildcards use DNS-01 and need a zone under `dns`.
	Names []string `yaml:"names"`
	// Also obtains certificates for the names under `hosts`, except `*`, IP addresses, names without a
	// dot, and names covered by a certificate file or ACME wildcard.
	Hosts bool `yaml:"hosts"`
	// Obtains a certificate for any other name when a client first asks for it, if this endpoint approves
	// the name.
	Ask *Ask `yaml:"ask"`
	// Set to `dns` to validate all names with DNS-01, so that they need not resolve to a node. Default:
	// DNS-01 only for wildcards and delegated names.
	Challenge string `yaml:"challenge"`
	// One of the cluster's DNS zones, for delegated validation. A name uses DNS-01 if
	// `_acme-challenge.NAME` is a CNAME to `_acme-challenge.NAME.ZONE`.
	Delegate string `yaml:"delegate"`
	// DNS resolvers (address and port) for looking up the delegation CNAME, and the addresses of a name
	// that fails validation. Default: from `/etc/resolv.conf`.
	Resolvers []string `yaml:"resolvers"`
	// Contact address of the ACME account. Ordering a certificate accepts the CA's terms.
	Email string `yaml:"email"`
	// Directory URL of the ACME CA. Default: https://acme-v02.api.letsencrypt.org/directory.
	CA string `yaml:"ca"`
	// PEM file with the roots that verify the ACME server's HTTPS certificate. Default: the system's
	// roots.
	CARoot string `yaml:"ca_root"`
	// External account binding, for CAs that require it, such as ZeroSSL and Google Trust Services.
	EAB *EAB `yaml:"eab"`
}

// Ask is the endpoint of the application that approves names.
type Ask struct {
	// Name of the origin to ask. It must be a server.
	Origin string `yaml:"origin"`
	// Path of the GET request, to whose query edge adds `domain=NAME`. 2xx approves the name, and 4xx other
	// than 429 refuses it.
	Path string `yaml:"path"`
}

var askPathPattern = regexp.MustCompile(`^/([\w.~!$&'()*+,;=:@/?-]|%[[:xdigit:]]{2})*$`)

func (a *Ask) validate(report func(path, problem string)) {
	if a.Origin == "" {
		report("ask.origin", "is missing: name the origin that approves names")
	}
	if a.Path == "" {
		report("ask.path", "is missing: write the path that approves names, such as /tls-check")
	} else if !askPathPattern.MatchString(a.Path) {
		report("ask.path", fmt.Sprintf("%q is not a valid path: use a form such as /tls-check", a.Path))
	}
}

// EAB is the key that binds a new ACME account to a customer of the CA (RFC 8555 7.3.4).
type EAB struct {
	// Key ID from the CA.
	KeyID string `yaml:"key_id"`
	// File with the HMAC key from the CA, in base64url or base64. It is read again on reload.
	SecretFile string `yaml:"secret_file"`
}

func (e *EAB) validate(report func(path, problem string)) {
	if e.KeyID == "" {
		report("eab.key_id", "is missing: use the key ID from the CA")
	}
	if e.SecretFile == "" {
		report("eab.secret_file", "is missing: name the file with the HMAC key from the CA")
	}
}

const (
	namesMax     = 20_000
	defaultCA    = "https://acme-v02.api.letsencrypt.org/directory"
	challengeDNS = "dns"
)

// Enabled reports whether the node uses ACME.
func (a *ACME) Enabled() bool { return a.Hosts || len(a.Names) > 0 || a.Ask != nil }

// RequiresDNS reports whether a name can be validated only with DNS-01.
func (a *ACME) RequiresDNS(name string) bool { return a.Challenge == challengeDNS || isWildcard(name) }

// Omits returns the host names that get a certificate only with Hosts. It skips wildcards, and names that
// the CA may not certify.
func (a *ACME) Omits(hosts []string) (omitted []string) {
	listed := make(map[string]bool, len(a.Names))
	for _, name := range a.Names {
		listed[name] = true
	}
	for _, host := range hosts {
		name := canonicalName(host)
		orderable := validName(name) && !needsPrivateCA(cmp.Or(a.CA, defaultCA), name)
		if orderable && !isWildcard(name) && !listed[name] && !listed[wildcardOf(name)] {
			omitted = append(omitted, name)
		}
	}
	return omitted
}

// Validate reports each problem with the path of its key. It does not open any files.
func (a *ACME) Validate(report func(path, problem string)) {
	if len(a.Names) > namesMax {
		report("names", fmt.Sprintf("too many names (%d): the limit is %d", len(a.Names), namesMax))
		return
	}
	seen := make(map[string]bool, len(a.Names))
	for i, name := range a.Names {
		path := fmt.Sprintf("names[%d]", i)
		_, addressErr := netip.ParseAddr(strings.Trim(name, "[]"))
		below := strings.TrimPrefix(name, "*.")
		switch {
		case strings.Contains(below, "*"):
			report(path, fmt.Sprintf("%q is not a valid wildcard: use * as the first label, such as *.example.com", name))
		case addressErr == nil || !authority.IsCertificateName(below) || name != strings.ToLower(name) || !strings.Contains(below, "."):
			report(path, fmt.Sprintf("%q is not a valid certificate name: write it in lower case, such as www.example.com", name))
		case seen[name]:
			report(path, fmt.Sprintf("%q is listed twice: remove one", name))
		}
		seen[name] = true
	}
	if a.Challenge != "" && a.Challenge != challengeDNS {
		report("challenge", fmt.Sprintf("%q is not a valid challenge: write dns, or remove it", a.Challenge))
	}
	if a.Email != "" && !strings.Contains(a.Email, "@") {
		report("email", fmt.Sprintf("%q is not an email address", a.Email))
	}
	if at, err := url.Parse(a.CA); a.CA != "" && (err != nil || at.Scheme != "https" || at.Host == "") {
		report("ca", fmt.Sprintf("%q is not a valid directory URL: use an https URL, such as %s", a.CA, defaultCA))
	}
	if a.Delegate != "" && (!validName(canonicalName(a.Delegate)) || isWildcard(a.Delegate)) {
		report("delegate", fmt.Sprintf("%q is not a valid zone: name one under dns.zones, such as cdn.example.com", a.Delegate))
	}
	for i, resolver := range a.Resolvers {
		if _, err := netip.ParseAddrPort(resolver); err != nil {
			report(fmt.Sprintf("resolvers[%d]", i), fmt.Sprintf("%q is not an IP address with a port, such as 192.0.2.53:53", resolver))
		}
	}
	if a.Ask != nil {
		a.Ask.validate(report)
	}
	if a.EAB != nil {
		a.EAB.validate(report)
		if a.CA == "" {
			report("ca", "is missing: with eab, name the directory URL of the CA that issued the key")
		}
	}
	if !a.Enabled() && (a.Email+a.CA+a.CARoot+a.Challenge+a.Delegate != "" || len(a.Resolvers) > 0) {
		report("names", "is missing: list the names, or write hosts: true")
	}
}
