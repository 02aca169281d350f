package config

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestStreamExamplesAreWholeConfigurations(t *testing.T) {
	page, err := os.ReadFile("../docs/guides/streams.md")
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(page, -1)
	if len(blocks) == 0 {
		t.Fatal("no examples:", err)
	}
	for _, block := range blocks {
		if _, err := Parse("streams.md", block[1], environment("")); err != nil {
			t.Error(err)
		}
	}
}

func TestStreamMistakes(t *testing.T) {
	const file = `server: {https: [":443"]}
streams:
  a: {listen: [":25"], names: [a.test], endpoints: [{address: 192.0.2.1}]}
  b: {endpoints: [{address: 127.0.0.1}], KEYS}
`
	for keys, want := range map[string]string{
		`idle: 1s`:                                      "listen: is missing",
		`listen: ["25"]`:                                "listen[0]: \"25\" is not a valid address",
		`listen: ["localhost:25"]`:                      `listen[0]: "localhost:25" is already used by streams.a.listen`,
		`listen: [":443"]`:                              `listen[0]: ":443" is already used by server.https (use names`,
		`udp: ["0.0.0.0:443"]`:                          `udp[0]: "0.0.0.0:443" is already used by server.https for HTTP/3`,
		`names: [A.test.]`:                              `names[0]: "A.test." is already used by streams.a`,
		`names: ["b.test:443"]`:                         `names[0]: "b.test:443" is not a valid server name`,
		`listen: [":1", ":2"]`:                          "endpoints[0].address: needs a port",
		`listen: [":1"], answers: 1`:                    "answers: has no effect",
		`listen: [":1"], on_down: close`:                "on_down: requires health checks",
		`udp: [":1"], proxy_protocol: v1`:               "proxy_protocol: v1 does not support UDP",
		`udp: [":1"], quic: true, spread: packet`:       "quic: cannot be combined with answers",
		`udp: [":1"], limits: {sessions: -1}`:           "limits.sessions: -1",
		`udp: [":1"], health: {type: udp, send: hex:f}`: "health.send: has invalid digits",
		`udp: [":25"]`:                                  "endpoints[0].address: 127.0.0.1:25 is this node's own listener",
	} {
		c, err := Parse("edge.yaml", []byte(strings.Replace(file, "KEYS", keys, 1)), environment(""))
		if err == nil {
			err = &Error{Problems: c.Warnings()}
		}
		if !strings.Contains(err.Error(), "edge.yaml:4: streams.b."+want) {
			t.Errorf("%s: got %q, want %q", keys, err, want)
		}
	}
}

func TestListenersThatCannotBeBoundTogether(t *testing.T) {
	const site, zone = "origins: {o: {url: 'http://192.0.2.1'}}\nhosts: [{names: [a.test], origin: o}]\n", "zones: [{name: a.example, name_servers: [ns.example]}]}"
	for text, want := range map[string]string{
		site + `server: {http: ["0.0.0.0:80", "[::]:80"]}`:                             `server.http[1]: "[::]:80" is already used by http[0]: give each listener its own address; 0.0.0.0 and [::] each include`,
		site + `server: {http: [":80"], https: ["127.0.0.1:80"]}`:                      `server.https[0]: "127.0.0.1:80" is already used by http[0]`,
		site + `server: {http: [":8081"]}`:                                             `admin.listen: "127.0.0.1:8081" is already used by server.http`,
		site + "node: a\ncluster: {listen: ':8081', secrets: [0123456789abcdef]}":      `admin.listen: "127.0.0.1:8081" is already used by cluster.listen`,
		`dns: {listen: ["0.0.0.0:53", "[::]:53"], ` + zone:                             `dns.listen[1]: "[::]:53" is already used by dns.listen`,
		site + `server: {http: ["127.0.0.1:80", "[::1]:80", ":0"], https: [":0"]}`:     "",
		"admin: {listen: '127.0.0.1:8080'}\ndns: {listen: ['127.0.0.1:8443'], " + zone: "", // edge dns opens no HTTP listener
	} {
		file := filepath.Join(t.TempDir(), "edge.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadAny(file); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s:\ngot %v, want %q", text, err, want)
		}
	}
}
