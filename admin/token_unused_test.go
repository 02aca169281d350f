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
		if _, err := New(Config{Tokens: tokens}, (&fakeNode{}).sources(data), slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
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
