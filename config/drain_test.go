package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestDrainDelayShorterThanTTL(t *testing.T) {
	for _, c := range []struct{ limits, dynamic, want string }{
		{"", "{name: www}", "edge.yaml:7: dns.zones[0].dynamic[0].ttl: 20s is longer than server.limits.drain_delay (0s)"},
		{"drain_delay: 25s", "{name: www}, {name: a, ttl: 1m}, {name: b, ttl: 30s}", "dynamic[1].ttl: 1m0s is longer than server.limits.drain_delay (25s)"},
		{"drain_delay: 25s", "{name: www}", ""},
		{"drain_delay: 5s", "{name: www, ttl: 5s}", ""},
		{"", "", ""},
	} {
		text := fmt.Sprintf(`server: {http: [":80"], limits: {%s}}
origins: {web: {url: "https://origin.example.com"}}
hosts: [{names: ["*"], origin: web}]
dns:
  listen: [":53"]
  zones:
    - {name: cdn.example.com, name_servers: [ns.example.com], dynamic: [%s]}
`, c.limits, c.dynamic)
		cfg, err := Parse("edge.yaml", []byte(text), func(string) (string, bool) { return "", false })
		if err != nil {
			t.Fatal(err)
		}
		got := cfg.Warnings()
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(fmt.Sprint(got[0]), c.want)) {
			t.Errorf("%s, %s: got %v, want %q", c.limits, c.dynamic, got, c.want)
		}
	}
}

func TestNoDrainDelayWarningOnLoopback(t *testing.T) {
	for public, warns := range map[string]bool{"127.0.0.2": false, "127.0.0.2, 192.0.2.1": true} {
		text := fmt.Sprintf(`node: a
server: {http: [":80"]}
origins: {web: {url: "https://origin.example.com"}}
hosts: [{names: ["*"], origin: web}]
cluster: {listen: ":7946", secrets: [the secret of all nodes], public: [%s]}
dns:
  listen: [":53"]
  zones: [{name: cdn.example.com, name_servers: [ns.example.com], dynamic: [{name: www}]}]
`, public)
		cfg, err := Parse("edge.yaml", []byte(text), func(string) (string, bool) { return "", false })
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(cfg.Warnings()); strings.Contains(got, "drain_delay") != warns {
			t.Errorf("public: [%s]: warnings %s", public, got)
		}
	}
}
