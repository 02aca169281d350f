// Package server handles client connections: listeners, TLS, the protocol engines for HTTP/1.1,
// HTTP/2 and HTTP/3, limits and draining. It has no caching rules. It calls Match to find a
// request's route, Access to allow or deny it, and Lookup for an immediate cache hit. All
// other requests go to an ordinary http.Handler.
package server

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"edgecdn/internal/listen"
	"edgecdn/server/gate"
	"edgecdn/server/logsend"
)

// Config holds the listeners, TLS settings and limits for client traffic.
type Config struct {
	// Addresses for plain HTTP: `host:port` (`:80` covers IPv4 and IPv6), `unix:PATH`, or `fd:NAME` for
	// systemd sockets with that FileDescriptorName.
	HTTP []string `yaml:"http"`
	// File permissions of Unix sockets. Default: "0660".
	UnixMode string `yaml:"unix_mode"`
	// Addresses for HTTPS, written as in `http`. They serve HTTP/1.1 and HTTP/2 over TCP, and HTTP/3 over
	// UDP.
	HTTPS []string `yaml:"https"`
	// Enables HTTP/3. With `false`, no UDP port is opened for HTTPS. Default: true.
	HTTP3 *bool `yaml:"http3"`
	// Accepts 0-RTT requests over HTTP/3 (RFC 8470), which saves a returning visitor a round trip. Because such
	// requests can be replayed, only hits on routes without access checks are served at once. Other requests wait
	// for the handshake. Default: true.
	EarlyData *bool `yaml:"early_data"`
	// Accepts HTTP/2 with prior knowledge on the plain HTTP listeners.
	H2C bool `yaml:"h2c"`
	// Offers WebSocket over HTTP/2 and HTTP/3 (RFC 8441, RFC 9220). With `false`, clients use HTTP/1.1 for
	// WebSocket. Default: true.
	ExtendedConnect *bool `yaml:"extended_connect"`
	// Uses BBR congestion control for HTTP/3, and for client TCP connections if the kernel allows it. With
	// `false`, HTTP/3 uses Reno and TCP the system default. Default: true.
	BBR *bool `yaml:"bbr"`
	// Reads client addresses from the PROXY protocol headers of trusted proxies.
	ProxyProtocol ProxyProtocol `yaml:"proxy_protocol"`
	// Reads client addresses from a request header set by trusted proxies.
	Forwarded Forwarded `yaml:"forwarded"`
	// Certificates for HTTPS.
	TLS TLS `yaml:"tls"`
	// Limits on client connections and requests.
	Limits Limits `yaml:"limits"`
	// The access log, with one line per request.
	AccessLog AccessLog `yaml:"access_log"`
	// Data is the node's data directory, which holds the development certificate and the QUIC stateless
	// reset key. Package config sets it and the following four fields from other sections.
	Data string `yaml:"-"`
	// ClientCAs lists the client_ca files of all hosts.
	ClientCAs []string `yaml:"-"`
	// AffinityCookies holds the affinity.cookie names of all origins, and the ticket's name if one has tickets.
	AffinityCookies map[string]bool `yaml:"-"`
	// HostNames lists the names that the development certificate should cover.
	HostNames []string `yaml:"-"`
	// StreamsDecrypt is true if a stream terminates TLS and so needs the certificates.
	StreamsDecrypt bool `yaml:"-"`
	// UDP port to advertise for HTTP/3 in Alt-Svc, if the public port differs. Default: the listener's
	// port.
	AltSvcPort int `yaml:"alt_svc_port"`
}

// AccessLog, Limits and Forwarded are defined in package gate.
type (
	AccessLog = gate.AccessLog
	Limits    = gate.Limits
	Forwarded = gate.Forwarded
)

// WithDefaults returns a copy of c with defaults in place of zero values.
func (c Config) WithDefaults() Config {
	if c.ExtendedConnect == nil {
		c.ExtendedConnect = new(true)
	}
	if c.EarlyData == nil {
		c.EarlyData = new(true)
	}
	if c.BBR == nil {
		c.BBR = new(true)
	}
	if c.TLS.Share == nil {
		c.TLS.Share = new(true)
	}
	if c.HTTP3 == nil {
		on := true
		c.HTTP3 = &on
	}
	c.Limits = c.Limits.WithDefaults()
	if c.AccessLog.Format == "" {
		c.AccessLog.Format = "json"
	}
	return c
}

// Validate reports each invalid setting with its key path, relative to this section. It opens no files.
func (c *Config) Validate(report func(path, problem string)) {
	var seen, paths []string
	for _, list := range []struct {
		key       string
		addresses []string
	}{{"http", c.HTTP}, {"https", c.HTTPS}} {
		for i, address := range list.addresses {
			path := fmt.Sprintf("%s[%d]", list.key, i)
			if problem := addressProblem(address); problem != "" {
				report(path, problem)
			} else if at := slices.IndexFunc(seen, func(other string) bool {
				return listen.Overlap(address, other) || address == other && !strings.HasSuffix(address, ":0")
			}); at >= 0 {
				report(path, fmt.Sprintf("%q is already used by %s: give each listener its own address%s", address, paths[at], listen.OverlapHint(address, seen[at])))
			}
			seen, paths = append(seen, address), append(paths, path)
		}
	}
	if c.AltSvcPort < 0 || c.AltSvcPort > 65535 {
		report("alt_svc_port", fmt.Sprintf("%d is not a valid port: use 1 to 65535", c.AltSvcPort))
	}
	if len(c.TLS.ACME.Names) > 0 && len(c.HTTPS) == 0 && !c.StreamsDecrypt {
		report("tls.acme.names", "requires a TLS listener: add an address under https")
	}
	if c.TLS.ACME.Hosts && len(c.HTTPS) == 0 {
		report("tls.acme.hosts", "requires a TLS listener: add an address under https")
	}
	if c.TLS.ACME.Ask != nil && len(c.HTTPS) == 0 {
		report("tls.acme.ask", "requires a TLS listener: add an address under https")
	}
	c.TLS.validate(func(path, problem string) { report("tls."+path, problem) })
	switch c.AccessLog.Format {
	case "", "json", "combined", "off":
	default:
		report("access_log.format", fmt.Sprintf("%q is not a valid access log format: use json, combined or off", c.AccessLog.Format))
	}
	if len(c.AccessLog.Send) > 0 && (c.AccessLog.Format == "combined" || c.AccessLog.Format == "off") {
		report("access_log.format", "must be json with send: remove it. Without path, edge then writes no other log")
	}
	logsend.Validate(c.AccessLog.Send, func(path, problem string) { report("access_log.send"+path, problem) })
	c.ProxyProtocol.validate(report)
	c.Forwarded.Validate(func(path, problem string) { report("forwarded."+path, problem) })
	if _, err := strconv.ParseUint(c.UnixMode, 8, 9); c.UnixMode != "" && err != nil {
		report("unix_mode", fmt.Sprintf(`%q is not a valid file mode: use a mode such as "0660"`, c.UnixMode))
	}
	c.Limits.Validate(func(path, problem string) { report("limits."+path, problem) })
}

// unixModeDefault lets owner and group connect.
const unixModeDefault = 0o660

// unixMode returns the file mode for Unix sockets.
func (c *Config) unixMode() os.FileMode {
	if mode, err := strconv.ParseUint(c.UnixMode, 8, 9); err == nil {
		return os.FileMode(mode)
	}
	return unixModeDefault
}

// unixPathMax is the longest path that fits in a Unix socket address.
const unixPathMax = 107

func addressProblem(address string) string {
	if path, ok := strings.CutPrefix(address, unixScheme); ok {
		if !strings.HasPrefix(path, "/") || len(path) > unixPathMax {
			return fmt.Sprintf("%q is not a valid Unix socket: use unix: and an absolute path of at most %d bytes", address, unixPathMax)
		}
		return ""
	}
	if name, ok := strings.CutPrefix(address, fdScheme); ok {
		if name == "" || len(name) > 255 || strings.ContainsAny(name, ": /") {
			return fmt.Sprintf("%q has no socket name: use fd: and the FileDescriptorName of the socket unit", address)
		}
		return ""
	}
	return listen.AddressProblem(address)
}

// restartRequiredKey returns the first key that differs in next but cannot change while the node runs,
// or "".
func (c *Config) restartRequiredKey(next *Config) string {
	switch {
	case !slices.Equal(c.HTTP, next.HTTP):
		return "http"
	case !slices.Equal(c.HTTPS, next.HTTPS):
		return "https"
	case c.unixMode() != next.unixMode():
		return "unix_mode"
	case *c.HTTP3 != *next.HTTP3:
		return "http3"
	case c.AltSvcPort != next.AltSvcPort:
		return "alt_svc_port"
	case *c.EarlyData != *next.EarlyData:
		return "early_data"
	case !reflect.DeepEqual(c.AccessLog, next.AccessLog):
		return "access_log"
	case c.Limits.HeaderBytes != next.Limits.HeaderBytes:
		return "limits.header_bytes"
	case c.Limits.Streams != next.Limits.Streams:
		return "limits.streams"
	}
	return ""
}
