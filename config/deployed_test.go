package config

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func parseShipped(t *testing.T, name, text, variables string) *Config {
	t.Helper()
	cfg, err := Parse(name, []byte(text), environment(variables))
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func readShipped(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// EDGE_ADMIN gives CLI commands the node's address, so setting it in a container must not open the
// admin listener.
func TestImageOpensTheAdminListenerOnlyOnRequest(t *testing.T) {
	for variable, want := range map[string]string{
		"EDGE_ADMIN=edge:8081":                      "127.0.0.1:8081",
		"EDGE_ADMIN=https://edge1.example.net:8081": "127.0.0.1:8081",
		"EDGE_ADMIN_LISTEN=:8081":                   ":8081",
	} {
		cfg := parseShipped(t, "container.yaml", readShipped(t, "../deploy/container.yaml"), "EDGE_ORIGIN=http://web\n"+variable)
		if cfg.Admin.Listen != want {
			t.Errorf("%s: the admin listener is on %s, want %s", variable, cfg.Admin.Listen, want)
		}
	}
}

func TestShippedGeoDNSNodesOutlastTheirTTL(t *testing.T) {
	const variables = "EDGE_NODE=fra\nEDGE_SECRET=0123456789abcdef0123\nEDGE_LAT=50\nEDGE_LON=8\nEDGE_ADDRESS=192.0.2.1\nEDGE_ORIGIN=http://web\nEDGE_TOKEN_SHA256="
	tutorial := regexp.MustCompile("(?s)```yaml\n# edge.yaml\n(.*?)```").FindStringSubmatch(readShipped(t, "../docs/tutorials/5-three-servers.md"))
	for name, text := range map[string]string{
		"compose":  readShipped(t, "../deploy/compose/edge.yaml"),
		"tutorial": tutorial[1] + "node: fra-1\ncluster: {listen: \":7946\", secrets: [0123456789abcdef0123], site: fra}\n", // the playbook adds these keys
	} {
		cfg := parseShipped(t, name, text, variables+strings.Repeat("a", 64))
		if warnings := fmt.Sprint(cfg.Warnings()); cfg.DNS == nil || strings.Contains(warnings, "drain_delay") {
			t.Errorf("%s serves no DNS, or stops too early: %s", name, warnings)
		}
	}
}
