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
