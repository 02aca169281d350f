package message

import (
	"slices"
	"strings"
	"testing"
)

// Libraries keep strings, as net/http's HPACK table does, while the engine reuses the request.
func TestDetachedStringsNeverChange(t *testing.T) {
	var r Request
	var kept, want []string
	for i, visitor := range []string{"ann", "bob", "cyd", "dan"} {
		r.Reset()
		wire := []byte(visitor)
		r.Target, r.Fields = UnsafeString(wire), append(r.Fields, Field{"cookie", UnsafeString(wire)})
		r.CopyOutOfEngineBuffers()
		if i%2 == 1 { // a hit
			r.Join(visitor)
			continue
		}
		r.Detach()
		for _, s := range []string{r.Target, r.Fields[0].Value, r.Join(visitor)} {
			kept, want = append(kept, s), append(want, strings.Clone(visitor))
		}
		clear(wire)
	}
	if !slices.Equal(kept, want) {
		t.Errorf("got %q, want %q", kept, want)
	}
}
