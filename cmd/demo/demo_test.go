package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func TestPlanRejectsInvalidAddresses(t *testing.T) {
	busy := listen(t).Addr().String()
	for value, want := range map[string]string{
		busy:              "already listens on " + busy + "; stop it, or choose another address: make run ORIGIN=",
		"9000":            "ORIGIN=9000: write HOST:PORT",
		"127.0.0.1:0":     "write HOST:PORT",
		"127.0.0.1:65536": "write HOST:PORT",
	} {
		variables := map[string]string{"ORIGIN": value}
		if _, err := planLayout(func(name string) string { return variables[name] }); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", variables, err, want)
		}
	}
}

func TestBindFirstFreeSkipsBusyPort(t *testing.T) {
	var reserved reservedSockets
	defer reserved.close()
	busy := listen(t).Addr().String()
	if got, err := reserved.bindFirstFree("127.0.0.1", busy); err != nil || got == busy {
		t.Errorf("got %s, %v, although %s is in use", got, err, busy)
	}
}

func TestDataIsLocked(t *testing.T) {
	l := &layout{data: t.TempDir(), nodes: []*node{{}}}
	lock, err := l.prepare()
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if _, err := l.prepare(); err == nil || !strings.Contains(err.Error(), "another make run") {
		t.Errorf("a second run got %v", err)
	}
}

// The steps report a wrong result as an error.
func TestStepsCheckResults(t *testing.T) {
	d := &demo{layout: &layout{nodes: []*node{{}, {}, {}}}, binDir: t.TempDir()}
	script := `#!/bin/sh
case $1 in
get) printf '1. 200 OK, HTTP/3.0\n   Cache-Status: fra; fwd=uri-miss\n' ;;
nodes) echo '{"nodes": [{"status": "alive", "phase": "serving"}, {"status": "alive", "phase": "fenced"}, {"status": "dead"}]}' ;;
purge) echo '{"nodes": [{"state": "applied"}, {"state": "swept"}, {"state": "gone"}]}' ;;
esac
`
	if err := os.WriteFile(filepath.Join(d.binDir, "edge"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	_, members := d.checkMembers(t.Context())
	_, get := d.get(t.Context(), "fra; hit")
	_, purge := d.purge(t.Context(), "url")
	for want, err := range map[string]error{"sees 1 nodes serving": members, "unexpected response": get, "only 2 nodes": purge} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
