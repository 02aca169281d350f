package explain

import (
	"strings"
	"testing"

	"edgecdn/admin/view"
	"edgecdn/config"
	"edgecdn/request/route"
)

func TestBypassLine(t *testing.T) {
	const file = `origins: {web: {url: "http://127.0.0.1:1"}}
hosts:
  - names: [on.test]
    origin: web
    cache: {bypass: true}
    routes:
      - {path: /on/*, cache: {bypass: true}}
      - {path: /on/inner/*, origin: web}
      - {path: /off/*, cache: {bypass: false}}
      - {path: /off/inner/*, origin: web}
  - names: [off.test]
    origin: web
    routes:
      - {path: /on/*, cache: {bypass: true}}
      - {path: /on/inner/*, origin: web}
server: {http: [":80"]}
`
	cfg, err := config.Parse("edge.yaml", []byte(file), func(string) (string, bool) { return "", false })
	if err != nil {
		t.Fatal(err)
	}
	table, err := route.NewTable(cfg.Hosts)
	if err != nil {
		t.Fatal(err)
	}
	for url, want := range map[string]string{
		"on.test/": "edge.yaml:5", "on.test/on/a": "edge.yaml:7", "on.test/on/inner/a": "edge.yaml:7",
		"on.test/off/a": "", "on.test/off/inner/a": "edge.yaml:5", "off.test/on/a": "edge.yaml:14", "off.test/on/inner/a": "edge.yaml:14",
	} {
		host, path, _ := strings.Cut(url, "/")
		r, err := table.Match(host, "/"+path)
		if err != nil {
			t.Fatal(err)
		}
		line := bypassLine(cfg, r)
		if line != want || r.Bypass != (want != "") {
			t.Errorf("%s: bypass %v at %q, want %q", url, r.Bypass, line, want)
		}
		// Forward authentication and ambiguous paths bypass the cache without that key.
		if reason := view.ReasonWithPosition("bypass", line); strings.Contains(reason, "cache.bypass") != r.Bypass {
			t.Errorf("%s: %s", url, reason)
		}
	}
}
