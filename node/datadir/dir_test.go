package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDataDirectoryHasOneOwner(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "data")
	first, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := first.WriteAdminAddr("[::]:8081"); err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(dir); err == nil || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "another edge") {
		t.Errorf("a second owner: %v", err)
	}
	addr := filepath.Join(dir, AddrFile)
	if b, err := os.ReadFile(addr); err != nil || string(b) != "127.0.0.1:8081\n" {
		t.Errorf("address %q, %v", b, err)
	}
	first.Release()
	if _, err := os.Stat(addr); err == nil {
		t.Error("the address outlives the node")
	}
	// Locking the directory removes the address file that a killed node left behind.
	if err := os.WriteFile(addr, []byte("127.0.0.1:1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	second, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer second.Release()
	if _, err := os.Stat(addr); err == nil {
		t.Error("an old address is taken for the new one's")
	}
}

func TestDialAddress(t *testing.T) {
	for addr, want := range map[string]string{
		"127.0.0.1:80": "127.0.0.1:80", "[::1]:80": "[::1]:80", "10.0.0.1:80": "10.0.0.1:80",
		"0.0.0.0:80": "127.0.0.1:80", "[::]:80": "127.0.0.1:80",
	} {
		if got := DialAddress(addr); got != want {
			t.Errorf("%s: %s, want %s", addr, got, want)
		}
	}
}
