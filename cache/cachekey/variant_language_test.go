package cachekey

import (
	"strings"
	"testing"

	"edgecdn/request/message"
)

func TestClosestLanguageWinsAtEqualWeight(t *testing.T) {
	for _, tt := range []struct{ listed, header, want string }{
		{"en pt pt-BR", "pt-BR,pt;q=0.9,en;q=0.8", "pt-BR"},
		{"en pt-BR pt", "pt", "pt"},
		{"zh-Hant-TW-x zh zh-Hant", "zh-Hant-TW", "zh-Hant"},
		{"en de", "de-AT,en;q=0.8", "de"},
		{"en pt-BR", "pt,en;q=0.8", "pt-BR"},
		{"en de", "de,en", "en"},
		{"en de", "de;q=0", ""},
	} {
		fields := []message.Field{{Name: "accept-language", Value: tt.header}}
		if got := PreferredValue(fields, "accept-language", strings.Fields(tt.listed)); got != tt.want {
			t.Errorf("%s of [%s]: got %q, want %q", tt.header, tt.listed, got, tt.want)
		}
	}
}
