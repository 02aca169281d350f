package gate

// forwarded.go reads the client's address and scheme from the headers that proxies set. It ignores
// these headers unless the request comes from a trusted proxy.

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// Forwarded lists the trusted proxies and the header in which they send the client's address.
type Forwarded struct {
	// Addresses and networks of trusted proxies; `unix` covers Unix sockets. The client is the last
	// untrusted address in the header, and the scheme comes from X-Forwarded-Proto or Forwarded. The
	// proxies must set these headers themselves.
	Trust []string `yaml:"trust"`
	// Header with the client address: X-Forwarded-For, Forwarded (RFC 7239) or another, such as
	// CF-Connecting-IP. Default: X-Forwarded-For.
	Field string `yaml:"field"`
}

// trustUnix is the entry of Forwarded.Trust that matches Unix sockets.
const trustUnix = "unix"

// Validate calls report for each invalid setting.
func (f *Forwarded) Validate(report func(path, problem string)) {
	for i, entry := range f.Trust {
		if problem := route.NetworkProblem(entry); entry != trustUnix && problem != "" {
			report("trust["+strconv.Itoa(i)+"]", problem)
		}
	}
	if f.Field != "" && (strings.Trim(strings.ToLower(f.Field), "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" || strings.EqualFold(f.Field, "cookie")) {
		report("field", `"`+f.Field+`" is not a valid client address header: use a header such as X-Forwarded-For`)
	}
	if f.Field != "" && len(f.Trust) == 0 {
		report("trust", "is missing: list the addresses of the proxies that set "+f.Field)
	}
}

// trustedProxies is a compiled Forwarded.
type trustedProxies struct {
	addresses  route.Addresses
	trustUnix  bool
	headerName string // in lower case
}

// SetForwarded applies f, which must be valid, to subsequent requests.
func (g *Gate) SetForwarded(f Forwarded) {
	if len(f.Trust) == 0 {
		g.trustedProxies.Store(nil)
		return
	}
	p := &trustedProxies{headerName: strings.ToLower(f.Field)}
	if p.headerName == "" {
		p.headerName = "x-forwarded-for"
	}
	networks := []string{}
	for _, entry := range f.Trust {
		if entry == trustUnix {
			p.trustUnix = true
		} else {
			networks = append(networks, entry)
		}
	}
	p.addresses = route.NewAddresses(networks)
	g.trustedProxies.Store(p)
}

func (p *trustedProxies) trusts(client netip.Addr) bool {
	return client.IsValid() && p.addresses.Contains(client) || !client.IsValid() && p.trustUnix
}

// resolveClient sets the client's address and scheme from the headers of a trusted proxy.
func (x *Exchange) resolveClient() {
	req := &x.Request
	p := x.listener.trustedProxies.Load()
	req.ViaTrustedProxy = p != nil && p.trusts(req.Client.Addr())
	req.Fields = slices.DeleteFunc(req.Fields, func(f message.Field) bool { return isForgedClientCert(f.Name, req.ViaTrustedProxy) })
	if !req.ViaTrustedProxy {
		// Behind an untrusted proxy, Client is the proxy's address and may not be the sender of a
		// purge.
		req.ViaUntrustedProxy = route.IsPurgeMethod(req.Method) && hasProxyHeader(req.Fields)
		return
	}
	client, scheme, more, found := p.findClient(req.Fields)
	if client.IsValid() {
		req.Client = netip.AddrPortFrom(client, 0)
	}
	if scheme != "" {
		req.Scheme = scheme
	}
	req.ViaUntrustedProxy = more || !found && hasProxyHeader(req.Fields)
}

// isForgedClientCert reports whether a header claims a client certificate (RFC 9440) without coming from
// a trusted proxy. Other spellings are always a client's, since the proxy would not have removed them.
func isForgedClientCert(name string, viaTrustedProxy bool) bool {
	const cert, chain = "client-cert", "client-cert-chain"
	if name == cert || name == chain {
		return !viaTrustedProxy
	}
	return route.SameHeaderName(name, cert) || route.SameHeaderName(name, chain)
}

// findClient scans the forwarded addresses from last to first, and returns the first untrusted one. If
// there is none, it returns the last one that it could parse. more reports whether it stopped early,
// with entries left or at an invalid one. found reports whether client is set.
func (p *trustedProxies) findClient(fields []message.Field) (client netip.Addr, scheme string, more, found bool) {
	trusted := 0
	for _, field := range slices.Backward(fields) {
		if field.Name != p.headerName {
			continue
		}
		for rest := field.Value; rest != ""; {
			var last string
			if comma := strings.LastIndexByte(rest, ','); comma >= 0 {
				rest, last = rest[:comma], rest[comma+1:]
			} else {
				rest, last = "", rest
			}
			if last = strings.Trim(last, " \t"); last == "" {
				continue
			}
			if found && !p.trusts(client) {
				return client, p.findScheme(fields, scheme, trusted), true, true
			}
			proto := ""
			if p.headerName == "forwarded" {
				last, proto = forwardedElement(last)
			}
			scheme = cmp.Or(proto, scheme) // a proxy may hide the address (RFC 7239 6)
			address, ok := parseForwardedAddr(last)
			if !ok {
				return client, p.findScheme(fields, scheme, trusted), true, true
			}
			client, found = address, true
			if p.trusts(address) {
				trusted++
			}
		}
	}
	return client, p.findScheme(fields, scheme, trusted), false, found
}

// findScheme returns the client's scheme: forwardedProto if the Forwarded header is in use, otherwise
// X-Forwarded-Proto. If that is a list, it skips one entry from the end for each trusted address, to
// reach the entry of the proxy that the client connected to.
func (p *trustedProxies) findScheme(fields []message.Field, forwardedProto string, trusted int) string {
	if p.headerName == "forwarded" {
		return forwardedProto
	}
	for i := range fields {
		if fields[i].Name != "x-forwarded-proto" {
			continue
		}
		list := fields[i].Value
		for range min(trusted, strings.Count(list, ",")) {
			list = list[:strings.LastIndexByte(list, ',')]
		}
		if scheme := knownScheme(list[strings.LastIndexByte(list, ',')+1:]); scheme != "" {
			return scheme
		}
	}
	return ""
}

// knownScheme returns "http", "https" or "". It returns constants because text points into an engine's
// buffer, which Request.Scheme outlives. Traefik sends ws and wss for WebSockets.
func knownScheme(text string) string {
	switch text = strings.Trim(text, " \t"); {
	case strings.EqualFold(text, "https") || strings.EqualFold(text, "wss"):
		return "https"
	case strings.EqualFold(text, "http") || strings.EqualFold(text, "ws"):
		return "http"
	}
	return ""
}

// forwardedElement returns the "for" and "proto" parameters of a Forwarded element (RFC 7239 4).
func forwardedElement(element string) (node, proto string) {
	for pair := range strings.SplitSeq(element, ";") {
		name, value, _ := strings.Cut(strings.Trim(pair, " \t"), "=")
		value = strings.Trim(value, `"`)
		switch {
		case strings.EqualFold(name, "for"):
			node = value
		case strings.EqualFold(name, "proto"):
			proto = knownScheme(value)
		}
	}
	return node, proto
}

// parseForwardedAddr reads an address with or without brackets and port.
func parseForwardedAddr(text string) (netip.Addr, bool) {
	text, _, _ = strings.Cut(text, ":_") // an obfuscated port (RFC 7239 6.3)
	address, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"))
	if err != nil {
		var addrPort netip.AddrPort
		addrPort, err = netip.ParseAddrPort(text)
		address = addrPort.Addr()
	}
	return address.Unmap().WithZone(""), err == nil
}

// hasProxyHeader reports whether fields contains a header that proxies add.
func hasProxyHeader(fields []message.Field) bool {
	for i := range fields {
		switch name := fields[i].Name; name {
		case "via", "forwarded", "x-real-ip", "x-client-ip", "true-client-ip", "cf-connecting-ip", "cdn-loop":
			return true
		default:
			if strings.HasPrefix(name, "x-forwarded-") {
				return true
			}
		}
	}
	return false
}
