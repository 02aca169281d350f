package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestBuiltInHostnameComesLast(t *testing.T) {
	full, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "name")
	write(t, file, "from-file\n")
	for _, c := range []struct{ text, env, want string }{
		{"${EDGE_HOSTNAME}", "", strings.Split(full, ".")[0]},
		{"${EDGE_HOSTNAME}", "EDGE_HOSTNAME=cdn.example.com", "cdn.example.com"},
		{"${EDGE_HOSTNAME}", "EDGE_HOSTNAME=", ""},
		{"${EDGE_HOSTNAME}", "EDGE_HOSTNAME_FILE=" + file, "from-file"},
		{"${EDGE_HOSTNAME:-cdn.example.com}", "", "cdn.example.com"},
	} {
		got, _, err := expandVariables(c.text, environment(c.env))
		if err != nil || got != c.want {
			t.Errorf("%s with %q: got %q, %v; want %q", c.text, c.env, got, err, c.want)
		}
	}
}
