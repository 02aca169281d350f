package admin

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNewToken(t *testing.T) {
	token, hash := NewToken()
	sum := sha256.Sum256([]byte(token))
	if len(token) != 43 || hash != hex.EncodeToString(sum[:]) {
		t.Errorf("token of %d characters, hash %s", len(token), hash)
	}
	if again, _ := NewToken(); again == token {
		t.Error("the same token twice")
	}
}

func TestTokenIsGeneratedOnceIfNoneIsConfigured(t *testing.T) {
	data := filepath.Join(t.TempDir(), "new", "data")
	path := filepath.Join(data, TokenFile)
	var logged bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logged, nil))

	_, hash := NewToken()
	if _, err := New(Config{Tokens: []Token{{Name: "ops", SHA256: hash, Scopes: []string{"read"}}}}, (&fakeNode{}).sources(data), log); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err == nil {
		t.Fatal("made although one is configured")
	}
	s, err := New(Config{}, (&fakeNode{}).sources(data), log)
	if err != nil {
		t.Fatal(err)
	}
	token, err := ReadToken(path)
	if err != nil {
		t.Fatal(err)
	}
	if info, _ := os.Stat(path); info.Mode().Perm() != 0o600 {
		t.Errorf("mode %o", info.Mode().Perm())
	}
	if !strings.Contains(logged.String(), path) || strings.Contains(logged.String(), token) {
		t.Errorf("the log must say where and not what: %s", &logged)
	}
	logged.Reset()
	again, err := New(Config{}, (&fakeNode{}).sources(data), log)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*Server{s, again} {
		if w := s.do(testRequest{path: "/v1/status", authorization: "Bearer " + token}); w.Code != 200 {
			t.Errorf("status %d", w.Code)
		}
	}
	if logged.Len() > 0 {
		t.Errorf("said again: %s", &logged)
	}
	if entries, _ := os.ReadDir(data); len(entries) != 1 {
		t.Errorf("left behind: %v", entries)
	}
}

func TestInsecureTokenFileIsRefused(t *testing.T) {
	good, _ := NewToken()
	for name, f := range map[string]struct {
		content string
		mode    os.FileMode
	}{
		"read by other users": {good, 0o644},
		"short":               {"secret\n", 0o600},
	} {
		t.Run(name, func(t *testing.T) {
			data := t.TempDir()
			path := filepath.Join(data, TokenFile)
			if err := os.WriteFile(path, []byte(f.content), f.mode); err != nil {
				t.Fatal(err)
			}
			_, err := New(Config{}, (&fakeNode{}).sources(data), slog.New(slog.DiscardHandler))
			if err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "remove it") {
				t.Errorf("error %v", err)
			}
		})
	}
}

func TestDamagedTokenFileIsReplaced(t *testing.T) {
	good, _ := NewToken()
	for _, content := range []string{"", strings.Repeat("\x00", len(good)+1), "\xf3" + good} {
		data := t.TempDir()
		path := filepath.Join(data, TokenFile)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := New(Config{}, (&fakeNode{}).sources(data), slog.New(slog.DiscardHandler))
		if token, readErr := ReadToken(path); err != nil || readErr != nil || len(token) != len(good) {
			t.Errorf("%q: %v; the file has %q, %v", content, err, token, readErr)
		}
	}
}

func FuzzHostname(f *testing.F) {
	for _, s := range []string{"localhost:80", "[::1]:8081", "[::1", "a b", "x@y", "EXAMPLE.", ":80", ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, host string) {
		name := hostname(host)
		if strings.ContainsAny(name, "/@ []") {
			t.Errorf("%q gives %q", host, name)
		}
		if name != strings.ToLower(name) {
			t.Errorf("%q gives %q, not in lower case", host, name)
		}
	})
}
