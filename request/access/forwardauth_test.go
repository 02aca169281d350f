package access

import (
	"net/http"
	"testing"
)

func TestMakePrivate(t *testing.T) {
	for given, want := range map[string]string{
		"": "private", "no-store": "private, no-store", "Public,max-age=5, S-Maxage=9": "private, max-age=5",
		`private="a, b", no-cache="c, public"`: `private, no-cache="c, public"`,
	} {
		h := http.Header{"Cache-Control": {given}, "Cdn-Cache-Control": {"max-age=9"}, "Surrogate-Control": {"max-age=9"}}
		if MakePrivate(h); len(h) != 1 || h.Get("Cache-Control") != want {
			t.Errorf("%q: %v", given, h)
		}
	}
}
