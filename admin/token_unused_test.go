package admin

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
)

func TestTokenFileExistsOnlyWhileItIsValid(t *testing.T) {
	data := t.TempDir()
	start := func(tokens ...Token) string {
		t.Helper()
		s, err := New(Config{Tokens: tokens}, (&fakeNode{}).sources(data), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		s.TakeOver()
		token, _ := ReadToken(filepath.Join(data, TokenFile))
		return token
	}
	generated := start()
	entry := Token{Name: "ops", SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(generated))), Scopes: []string{"read"}}
	if generated == "" || start(entry) != generated {
		t.Error("a token that admin.tokens lists was removed")
	}
	if _, entry.SHA256 = NewToken(); start(entry) != "" {
		t.Error("an invalid token remains")
	}
	if start() != generated {
		t.Error("the generated token did not return")
	}
}

func TestTokenRevokedDuringARestartStaysRevoked(t *testing.T) {
	sources, hash := (&fakeNode{}).sources(t.TempDir()), sha256.Sum256([]byte("token"))
	var processes [2]*Server
	for i := range processes {
		var err error
		if processes[i], err = New(Config{}, sources, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
	}
	if err := processes[0].Revoke(fmt.Sprintf("%x", hash), "ops", "b"); err != nil {
		t.Fatal(err)
	}
	processes[1].TakeOver()
	if _, revoked := processes[1].revocations.revokedAt(hash); !revoked {
		t.Error("the new process accepts the token, want it revoked")
	}
}
