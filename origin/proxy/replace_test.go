package proxy

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"edgecdn/request/route"
)

// For any read sizes, the result equals that of strings.Replacer, and errors are preserved.
func FuzzReplacer(f *testing.F) {
	for _, seed := range []string{"", "aabcabxab", "xxa", strings.Repeat("abc-a", 28000), "--a\"--aab-a-x--a"} {
		f.Add(seed)
	}
	list := []route.Replacement{{Old: "abc", New: "abcabc"}, {Old: "ab", New: "1"}, {Old: "x"}}
	f.Fuzz(func(t *testing.T, body string) {
		want := strings.NewReplacer("abc", "abcabc", "ab", "1", "x", "").Replace(body)
		for _, wrap := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader, iotest.DataErrReader} {
			if got, err := io.ReadAll(iotest.HalfReader(newReplacer(io.NopCloser(wrap(strings.NewReader(body))), list))); string(got) != want || err != nil {
				t.Fatalf("%q became %q, %v", body, got, err)
			}
		}
		broken := io.MultiReader(strings.NewReader(body), iotest.ErrReader(io.ErrUnexpectedEOF))
		if _, err := io.ReadAll(newReplacer(io.NopCloser(broken), list)); err != io.ErrUnexpectedEOF {
			t.Fatalf("a broken body ends with %v", err)
		}
	})
}
