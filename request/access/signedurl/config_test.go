package signedurl

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestValidateNamesTheKey(t *testing.T) {
	keys := map[string]string{"K": "key.pem"}
	for _, c := range []struct {
		config Config
		want   string
	}{
		{Config{}, ".secret_file"},
		{Config{CloudFrontKeys: keys}, ""},
		{Config{CloudFrontKeys: keys, Hash: "md5"}, ".cloudfront_keys"},
		{Config{CloudFrontKeys: keys, Secrets: []string{"k"}}, ".cloudfront_keys"},
		{Config{Secrets: slices.Repeat([]string{"k"}, 8)}, ""},
		{Config{Secrets: slices.Repeat([]string{"k"}, 9)}, ".secrets"},
		{Config{Secrets: []string{""}}, ".secrets"},
		{Config{SecretFile: "f", Hash: "crc"}, ".hash"},
		{Config{SecretFile: "f", Hash: "md5"}, ".text"},
		{Config{SecretFile: "f", Hash: "md5", Text: "{secret}{path}"}, ""},
		{Config{SecretFile: "f", Text: "{path}", Expires: "query.e"}, ".text"},
		{Config{SecretFile: "f", Signature: "s", Expires: "query.e"}, ".signature"},
		{Config{SecretFile: "f", Signature: InPath}, ""},
		{Config{SecretFile: "f", Signature: InPath, Text: "{folder}{expires}{path}"}, ".text"},
		{Config{SecretFile: "f", Signature: InPath, Text: "{folder}"}, ".text"},
	} {
		got := ""
		c.config.Validate(func(path, _ string, _ ...any) { got += path })
		if got != c.want {
			t.Errorf("%+v: reported %q, want %q", c.config, got, c.want)
		}
	}
}

func TestSecretFileHoldsOneToEightSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secrets")
	for n, want := range map[int]bool{0: false, 1: true, 8: true, 9: false} {
		if err := os.WriteFile(file, []byte(strings.Repeat("secret\n", n)), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(&Config{SecretFile: file}); (err == nil) != want {
			t.Errorf("%d secrets: got %v, want loaded to be %v", n, err, want)
		}
	}
}
