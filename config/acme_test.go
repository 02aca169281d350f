package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestWarningOfNamesWithoutACertificate(t *testing.T) {
	for _, c := range []struct{ tls, names, want string }{
		{"acme: {names: [a.test]}", "a.test, b.test", `edge.yaml:1: server.tls.acme.names: lacks "b.test": add`},
		{"acme: {names: [a.test]}", "b.test, c.test, d.test", `lacks "b.test" and 2 more: add`},
		{"acme: {names: ['*.a.test']}", "a.test, www.a.test", `lacks "a.test": add`},
		{"acme: {names: [a.test]}", "A.test, '*', '*.b.test', localhost, 192.0.2.1", ""},
		{"acme: {names: [a.test]}", "a.test, status.internal, nas.home.arpa", ""},
		{"acme: {names: [a.test], ca: 'https://ca.internal/'}", "a.test, status.internal", `lacks "status.internal"`},
		{"acme: {names: [a.test], hosts: true}", "a.test, b.test", ""},
		{"acme: {names: [a.test]}, certificates: [{cert: b.pem, key: b.key}]", "a.test, b.test", ""},
		{"acme: {ask: {origin: web, path: /check}}", "a.test", ""},
		{"", "a.test", ""},
	} {
		text := fmt.Sprintf(`server: {https: [":443"], tls: {%s}}
node: a
cluster: {listen: ":7946", secrets: [the secret of all nodes]}
origins: {web: {url: "https://origin.example.com"}}
hosts: [{names: [%s], origin: web}]
`, c.tls, c.names)
		cfg, err := Parse("edge.yaml", []byte(text), environment(""))
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(cfg.Warnings())
		warns := strings.Contains(got, "acme.names")
		if warns != (c.want != "") || !strings.Contains(got, c.want) {
			t.Errorf("%s for %s: got %s, want %q", c.tls, c.names, got, c.want)
		}
	}
}

func TestAskIsChecked(t *testing.T) {
	const https = `https: [":443"], `
	for _, c := range []struct{ listeners, acme, want string }{
		{https, "ask: {origin: app, path: '/check?key=a%20b'}", ""},
		{https, "ask: {origin: app, path: /check}, email: a@example.com", ""},
		{https, "ask: {path: /check}", "ask.origin: is missing"},
		{https, "ask: {origin: app}", "ask.path: is missing"},
		{https, "ask: {origin: apq, path: /check}", `did you mean "app"`},
		{https, "ask: {origin: folder, path: /check}", "serves files"},
		{https, "ask: {origin: bucket, path: /check}", "serves files"},
		{https, "ask: {origin: published, path: /check}", "serves files"},
		{https, "ask: {origin: app, path: 'http://app/check'}", "not a valid path"},
		{https, "ask: {origin: app, path: '/a b'}", "not a valid path"},
		{https, "ask: {origin: app, path: '/check#top'}", "not a valid path"},
		{https, "ask: {origin: app, path: /check}, challenge: dns", "needs DNS-01"},
		{`http: [":80"], `, "ask: {origin: app, path: /check}", "ask: requires a TLS listener"},
	} {
		text := fmt.Sprintf(`server: {%stls: {acme: {%s}}}
origins:
  app: {url: "http://10.0.0.5"}
  folder: {directory: /srv}
  bucket: {url: "https://b.example.com", s3: {region: r, key: AKIAEXAMPLE, secret_file: /etc/edge/s3}}
hosts: [{names: ["*"], origin: app}]
`, c.listeners, c.acme)
		_, err := Parse("edge.yaml", []byte(text), environment(""))
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.acme, err, c.want)
		}
	}
}

func TestNoWarningOfNamesWithoutAnHTTPSListener(t *testing.T) {
	const text = `server: {http: [":80"], tls: {acme: {names: [mqtt.test]}}}
streams: {mqtt: {listen: [":8883"], tls: true, endpoints: [{address: "192.0.2.1:1883"}]}}
origins: {web: {url: "https://origin.example.com"}}
hosts: [{names: [plain.test], origin: web}]
`
	cfg, err := Parse("edge.yaml", []byte(text), environment(""))
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(cfg.Warnings()); strings.Contains(got, "acme.names") {
		t.Errorf("got %s, want no warning of a host that is served only over HTTP", got)
	}
}
