package stream

// names.go routes connections on the HTTPS port to streams by the server name (SNI) in their
// ClientHello.

import (
	"crypto/tls"
	"net"
	"slices"
	"strings"

	"edgecdn/internal/proxyproto"
)

// nameTable maps server names and wildcards to streams. It also holds the names of HTTP hosts, with a
// nil stream, so that the most specific name wins across both.
type nameTable map[string]nameOwner

type nameOwner struct {
	stream  *stream
	pattern string
}

// newNameTable returns nil if no stream has names.
func newNameTable(configs map[string]Config, streams map[string]*stream, hostNames []string) *nameTable {
	table := nameTable{}
	for owner, cfg := range configs {
		for _, name := range cfg.Names {
			table[CanonicalName(name)] = nameOwner{streams[owner], CanonicalName(name)}
		}
	}
	if len(table) == 0 {
		return nil
	}
	for _, name := range hostNames {
		name, _, _ = strings.Cut(name, ":")
		if name = CanonicalName(name); table[name].stream == nil {
			table[name] = nameOwner{pattern: name}
		}
	}
	return &table
}

// serverNameMax is the maximum length of a DNS name.
const serverNameMax = 253

// match returns the stream for a name and the pattern that matched. It does not allocate.
func (t nameTable) match(name string) (*stream, string) {
	var buffer [serverNameMax + len("*.")]byte
	owner, found := t[name]
	for more := len(name) <= serverNameMax; more && !found; {
		if _, name, more = strings.Cut(name, "."); more {
			owner, found = t[string(append(append(buffer[:0], "*."...), name...))]
		}
	}
	if !found {
		owner = t["*"]
	}
	return owner.stream, owner.pattern
}

// HandlesHost reports whether TLS connections for a host, which may have a port, go to a stream.
func (p *Proxy) HandlesHost(host string) bool {
	table := p.names.Load()
	if table == nil {
		return false
	}
	name, _, _ := strings.Cut(host, ":")
	s, _ := table.match(CanonicalName(name))
	return s != nil
}

// HasNames reports whether any stream takes connections from the HTTPS port.
func (p *Proxy) HasNames() bool { return p.names.Load() != nil }

// HandlerForHello returns nil if no stream matches the ClientHello. Otherwise it returns the stream's name, and a
// function that serves the connection until it ends, given the socket and the bytes already read from it.
func (p *Proxy) HandlerForHello(hello *tls.ClientHelloInfo) (name string, serve func(socket net.Conn, read []byte)) {
	table := p.names.Load()
	if table == nil {
		return "", nil
	}
	s, pattern := table.match(CanonicalName(hello.ServerName))
	// If this node terminates TLS, its HTTPS server handles the ACME challenge (RFC 8737).
	if s == nil || s.settings.Load().TLS && slices.Contains(hello.SupportedProtos, "acme-tls/1") {
		return "", nil
	}
	addresses := addressesOf(hello.Conn) // from the PROXY header, if there was one
	return s.name, func(socket net.Conn, read []byte) {
		if t := s.acceptTCP(socket, frontend{name: pattern}, addresses); t != nil {
			t.serve(read)
		}
	}
}

// addressesOf returns the remote and local addresses of a connection; zero for a unix socket.
func addressesOf(c net.Conn) proxyproto.Header {
	client, _ := c.RemoteAddr().(*net.TCPAddr)
	local, _ := c.LocalAddr().(*net.TCPAddr)
	return proxyproto.Header{Client: unmap(client.AddrPort()), Local: unmap(local.AddrPort())}
}
