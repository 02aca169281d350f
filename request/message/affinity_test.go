package message

import (
	"strings"
	"testing"
)

func TestTakeAffinityCookies(t *testing.T) {
	names := map[string]bool{"pin": true, "other": true}
	for _, c := range []struct{ sent, left, pin string }{ // | separates headers
		{"pin=1", "", "1"},
		{"a=1; pin=2; b=3", "a=1; b=3", "2"},
		{"pin=1;a=2;b", "a=2;b", "1"},
		{"other=1|a=2; pin=3; pin=4|b=5", "a=2|b=5", "3"},
		{"Pin=1; spin=2; a=pin=3;", "Pin=1; spin=2; a=pin=3;", ""},
	} {
		var r Request
		allocations := testing.AllocsPerRun(10, func() {
			r.Reset()
			for value := range strings.SplitSeq(c.sent, "|") {
				r.Fields = append(r.Fields, Field{"cookie", value})
			}
			r.TakeAffinityCookies(names)
		})
		kept := r.Clone()
		clear(r.valueBuf)
		_, has := kept.Field("cookie")
		left, pin := strings.Join(Values(kept.Fields, "cookie"), "|"), kept.AffinityCookie("pin")
		if left != c.left || has != (left != "") || pin != c.pin || allocations != 0 {
			t.Errorf("%q: left %q, pin %q, %v allocations", c.sent, kept.Fields, pin, allocations)
		}
	}
}
