package gate

import (
	"net/netip"
	"strings"
	"testing"

	"edgecdn/request/message"
)

func TestClientAddressFromProxyHeaders(t *testing.T) {
	const trusted, untrusted = "10.0.0.1", "198.51.100.9"
	for _, tt := range []struct {
		name, field, peer string
		fields            string // NAME: VALUE, separated by "| "
		client, scheme    string
		proxied           bool
	}{
		{"nobody names one", "", trusted, "", trusted, "http", false},
		{"one", "", trusted, "x-forwarded-for: 192.0.2.7", "192.0.2.7", "http", false},
		{"strangers are not believed", "", untrusted, "x-forwarded-for: 192.0.2.7", untrusted, "http", true},
		{"the last that is no proxy of ours", "", trusted, "x-forwarded-for: 203.0.113.5, 192.0.2.7, 10.0.0.2", "192.0.2.7", "http", true},
		{"several lines", "", trusted, "x-forwarded-for: 192.0.2.7| x-forwarded-for: 10.0.0.2", "192.0.2.7", "http", false},
		{"proxies alone", "", trusted, "x-forwarded-for: 10.0.0.3, 10.0.0.2", "10.0.0.3", "http", false},
		{"with ports", "", trusted, "x-forwarded-for: [2001:db8::1]:99, 10.0.0.2:88", "2001:db8::1", "http", false},
		{"no address", "", trusted, "x-forwarded-for: unknown", trusted, "http", true},
		{"no address behind a proxy", "", trusted, "x-forwarded-for: unknown, 10.0.0.2", "10.0.0.2", "http", true},
		{"a scheme", "", trusted, "x-forwarded-for: 192.0.2.7| x-forwarded-proto: https", "192.0.2.7", "https", false},
		{"a scheme for each proxy", "", trusted, "x-forwarded-for: 192.0.2.7, 10.0.0.2| x-forwarded-proto: https, http", "192.0.2.7", "https", false},
		{"a scheme that a client made up", "", trusted, "x-forwarded-for: 192.0.2.7| x-forwarded-proto: https, http", "192.0.2.7", "http", false},
		{"no scheme at all", "", trusted, "x-forwarded-proto: gopher", trusted, "http", true},
		{"RFC 7239", "Forwarded", trusted, `forwarded: for=203.0.113.5, For="[2001:db8::1]:99";proto=https;by=10.0.0.1`, "2001:db8::1", "https", true},
		{"a WebSocket over TLS", "", trusted, "x-forwarded-for: 192.0.2.7| x-forwarded-proto: wss", "192.0.2.7", "https", false},
		{"a plain WebSocket", "Forwarded", trusted, "forwarded: for=192.0.2.7;proto=ws, for=10.0.0.2;proto=wss", "192.0.2.7", "http", false},
		{"an unknown client", "Forwarded", trusted, "forwarded: for=unknown;proto=https", trusted, "https", true},
		{"only a scheme", "Forwarded", trusted, "forwarded: for=192.0.2.7, proto=https", trusted, "https", true},
		{"a hidden port", "Forwarded", trusted, `forwarded: for="[2001:db8::1]:_a";proto=https`, "2001:db8::1", "https", false},
		{"a scheme sent by the client", "Forwarded", trusted, "forwarded: proto=https, for=192.0.2.7", "192.0.2.7", "http", true},
		{"another field", "CF-Connecting-IP", trusted, "cf-connecting-ip: 192.0.2.7| x-forwarded-for: 203.0.113.5", "192.0.2.7", "http", false},
		{"a proxy that does not name the client", "", trusted, "via: 1.1 proxy", trusted, "http", true},
	} {
		g := new(Gate)
		g.SetForwarded(Forwarded{Trust: []string{"10.0.0.0/8"}, Field: tt.field})
		x := &Exchange{listener: &Listener{Gate: g, Scheme: "http"}}
		x.Request.Method, x.Request.Scheme = "PURGE", "http"
		x.Request.Client = netip.AddrPortFrom(netip.MustParseAddr(tt.peer), 1234)
		for line := range strings.SplitSeq(tt.fields, "| ") {
			if name, value, ok := strings.Cut(line, ": "); ok {
				x.Request.Fields = append(x.Request.Fields, message.Field{Name: name, Value: value})
			}
		}
		x.resolveClient()
		if r := &x.Request; r.Client.Addr().String() != tt.client || r.Scheme != tt.scheme || r.ViaUntrustedProxy != tt.proxied {
			t.Errorf("%s: %v over %s, proxied %v; want %s over %s, %v", tt.name, r.Client.Addr(), r.Scheme, r.ViaUntrustedProxy, tt.client, tt.scheme, tt.proxied)
		}
	}
}

func FuzzForwarded(f *testing.F) {
	f.Add("192.0.2.7, [::1]:80, 10.0.0.1", "https, http")
	f.Add("for=1;proto=", ",")
	f.Fuzz(func(t *testing.T, value, proto string) {
		for _, field := range []string{"x-forwarded-for", "forwarded"} {
			g := new(Gate)
			g.SetForwarded(Forwarded{Trust: []string{"10.0.0.0/8"}, Field: field})
			x := &Exchange{listener: &Listener{Gate: g, Scheme: "http"}}
			x.Request.Scheme, x.Request.Client = "http", netip.MustParseAddrPort("10.0.0.1:1")
			x.Request.Fields = []message.Field{{Name: field, Value: value}, {Name: "x-forwarded-proto", Value: proto}}
			x.resolveClient()
			if r := &x.Request; !r.Client.IsValid() || r.Scheme != "http" && r.Scheme != "https" {
				t.Errorf("%q: %v over %q", value, r.Client, r.Scheme)
			}
		}
	})
}

func TestClientCertNeedsATrustedProxy(t *testing.T) {
	for peer, want := range map[string]string{"10.0.0.1:1": "client-cert accept client-cert-chain ", "192.0.2.1:1": "accept "} {
		g := new(Gate)
		g.SetForwarded(Forwarded{Trust: []string{"10.0.0.0/8"}})
		x := &Exchange{listener: &Listener{Gate: g, Scheme: "http"}}
		x.Request.Client = netip.MustParseAddrPort(peer)
		for name := range strings.FieldsSeq("client-cert client_cert accept client-cert-chain client.cert_chain") {
			x.Request.Fields = append(x.Request.Fields, message.Field{Name: name, Value: ":YQ==:"})
		}
		x.resolveClient()
		got := ""
		for _, f := range x.Request.Fields {
			got += f.Name + " "
		}
		if got != want {
			t.Errorf("from %s: kept %q, want %q", peer, got, want)
		}
	}
}

func TestRequestOfATrustedProxyIsMarked(t *testing.T) {
	for peer, want := range map[string]bool{"10.0.0.1:7": true, "192.0.2.1:7": false} {
		g := new(Gate)
		g.SetForwarded(Forwarded{Trust: []string{"10.0.0.0/8"}})
		x := &Exchange{listener: &Listener{Gate: g, Scheme: "http"}}
		x.Request.Client = netip.MustParseAddrPort(peer)
		x.Request.Fields = []message.Field{{Name: "x-forwarded-for", Value: "192.0.2.2"}}
		if x.resolveClient(); x.Request.ViaTrustedProxy != want {
			t.Errorf("from %s: marked %v, want %v", peer, x.Request.ViaTrustedProxy, want)
		}
	}
}
