package target

import (
	"net/url"
	"strings"
	"testing"
)

func TestCanonical(t *testing.T) {
	for raw, want := range map[string]string{
		"":                         "",
		"/":                        "/",
		"/caf%c3%a9":               "/caf%C3%A9",
		"/%7Ejoe":                  "/~joe",
		"/%7ejoe?a=%2d%5F&b=%2f":   "/~joe?a=-_&b=%2F",
		"/a%2Fb%3fc%23":            "/a%2Fb%3Fc%23",
		"/a//b/../%2e%2E/.":        "/a//b/../../.",
		"/%41%62%30":               "/Ab0",
		"/A%20b+c":                 "/A%20b+c",
		"/100%":                    "/100%",
		"/100%?x=%4":               "/100%?x=%4",
		"/%zz%c3":                  "/%zz%C3",
		"/%%34%31":                 "/%%341", // decoding both digits would create the escape %41
		"/%4%31":                   "/%4%31",
		"/%%2e":                    "/%%2E",
		"/%25%34%31":               "/%2541",
		"/caf\xc3\xa9%c3":          "/caf\xc3\xa9%C3",
		"/a?next=%2Fb%3Fc%3Dd%26e": "/a?next=%2Fb%3Fc%3Dd%26e",
	} {
		if got := Canonical(raw); got != want {
			t.Errorf("Canonical(%q) = %q, want %q", raw, got, want)
		}
	}
}

func TestWithoutSingleDots(t *testing.T) {
	for raw, want := range map[string]string{
		"/./":                "/",
		"/a/./././b/./c":     "/a/b/c",
		"/.//./a":            "//a",
		"/a/./b?to=/./c":     "/a/b?to=/./c",
		"/./../%2e/.;/a./.b": "/../%2e/.;/a./.b",
		"/a/.?b/./":          "/a/.?b/./",
	} {
		if got := WithoutSingleDots(raw); got != want {
			t.Errorf("WithoutSingleDots(%q) = %q, want %q", raw, got, want)
		}
	}
}

func TestCanonicalAllocatesNothing(t *testing.T) {
	b := []byte("http://www.example.com/caf%C3%A9/100%?q=a%20b")
	if n := testing.AllocsPerRun(100, func() { Canonical("/caf%C3%A9/100%?q=a%20b"); Rewrite(b, 7) }); n != 0 {
		t.Errorf("%v allocations for targets that are canonical", n)
	}
}

// Canonical is idempotent, preserves the decoded target, and treats upper-case and lower-case escapes
// alike.
// lowerASCII leaves other letters alone: their case is part of a name.
func lowerASCII(s string) string {
	b := []byte(s)
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] += 'a' - 'A'
		}
	}
	return string(b)
}

func FuzzCanonical(f *testing.F) {
	for _, seed := range []string{"/caf%c3%a9?%7e", "/%%34%31", "/%4%31%", "/%25%34%31", "%a%%62", "/%2e%2E/%2f", "/İ\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		got := Canonical(raw)
		if again := Canonical(got); again != got {
			t.Errorf("%q becomes %q, and that %q", raw, got, again)
		}
		if rewritten := string(Rewrite([]byte("%"+raw), 1)); rewritten != "%"+got {
			t.Errorf("Rewrite(%q) = %q, want %q", raw, rewritten[1:], got)
		}
		was, err := url.PathUnescape(raw)
		if is, err2 := url.PathUnescape(got); is != was || (err == nil) != (err2 == nil) {
			t.Errorf("%q names %q, and as %q %q", raw, was, got, is)
		}
		if err != nil {
			return
		}
		if lower := Canonical(lowerASCII(raw)); lowerASCII(lower) != lowerASCII(got) {
			t.Errorf("%q in lower case becomes %q, not %q", raw, lower, got)
		}
		for _, reserved := range []string{"/", "?", "#", "&", "=", ";", "+"} {
			if strings.Count(raw, reserved) != strings.Count(got, reserved) {
				t.Errorf("%q has not as many %s as %q", got, reserved, raw)
			}
		}
	})
}
