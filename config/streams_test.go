package config

import (
	"os"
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
