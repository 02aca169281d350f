package compress

import (
	"fmt"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestCodingWeights(t *testing.T) {
	const all = "br zstd gzip"
	for _, tt := range []struct {
		in   string
		want string // codings by preference, without those ranked below identity
	}{
		{"", ""},
		{"gzip, deflate, br, zstd", all},
		{"gzip;q=1.0, br;q=0.8, zstd;q=0.9", "gzip zstd br"},
		{"*", all},
		{"*;q=0.1, gzip;q=0.2", "gzip br zstd"},
		{"*;q=0", ""},
		{"*;q=0, br", "br"},
		{"br;q=0.5, identity", ""},
		{"br;q=0.5, identity;q=0.5", "br"},
		{"br, gzip;q=0.4, identity;q=0.5", "br"},
		{"identity;q=0", ""},
		{"identity;q=0, gzip", "gzip"},
		{"identity;q=0, *;q=0.1", all},
		{"gzip;q=0, gzip;q=0.5", "gzip"}, // the highest counts
		{"gzip, gzip;q=0", "gzip"},
		{"x-gzip", "gzip"},
		{"X-GZIP;q=0.3,BR;Q=0.2", "gzip br"},
		{"\tbr\t;\tq=0.5\t,\tgzip", "gzip br"},
		{"br;level=4;q=0.1, gzip", "gzip br"},
		{",,br,,", "br"},
		{";q=1", ""},
		{"br gzip", ""},
		{"br;q=0.0001", "br"},
		{"br;q=0.0000", ""},
		{"br;q=0.", ""},
		{"br;q=00.5", "br"}, // an invalid qvalue is ignored
		{"br;q=.0, gzip;q=0.9", "br gzip"},
		{"br;q=-1, gzip;q=0.9", "br gzip"},
		{"br;q=9, gzip;q=0.9", "br gzip"},
		{"br;q= 0, gzip;q=0.9", "br gzip"},
		{"br;q=\"0\", gzip;q=0.9", "br gzip"},
		{"br;q=0.5x, gzip;q=0.9", "br gzip"},
		{"br;q=0.999, gzip;q=0.99899999", "br gzip"},
		{"br;q=0.123456789012345678901234567890, gzip;q=0.2", "gzip br"},
		{"br;q", "br"},
		{"br;", "br"},
		{"brotli, gzipp, zst", ""},
		{"deflate, compress", ""},
	} {
		if got := rankedCodings(ParseWeights([]message.Field{{"accept", "br"}, {message.AcceptEncoding, tt.in}})); got != tt.want {
			t.Errorf("%q: %q, want %q", tt.in, got, tt.want)
		}
	}
	two := []message.Field{{message.AcceptEncoding, "br;q=0.1"}, {message.AcceptEncoding, "gzip"}}
	if got := rankedCodings(ParseWeights(two)); got != "gzip br" {
		t.Error("two lines:", got)
	}
}

// rankedCodings lists the acceptable codings that are not ranked below identity, best first.
func rankedCodings(w Weights) (list string) {
	for left := Set(7); ; {
		i := w.Best(left)
		if i < 0 {
			return list
		}
		left &^= 1 << i
		if list != "" {
			list += " "
		}
		list += route.Codings[i]
	}
}

func FuzzCodingWeights(f *testing.F) {
	f.Add("gzip;q=0.5, br, *;q=0")
	f.Add("identity;q=0.001 , x-gzip;a=b;q=0.9")
	f.Add(";;,=,q=0")
	f.Fuzz(func(t *testing.T, value string) {
		w := ParseWeights([]message.Field{{message.AcceptEncoding, value}})
		again := ""
		for i, q := range w.codings {
			if q < 0 || q > 1000 {
				t.Fatalf("%q: %s has weight %d", value, route.Codings[i], q)
			}
			again += fmt.Sprintf("%s;q=%d.%03d, ", route.Codings[i], q/1000, q%1000)
		}
		if w.identity != weightUnspecified {
			again += fmt.Sprintf("identity;q=%d.%03d", w.identity/1000, w.identity%1000)
		}
		if got := ParseWeights([]message.Field{{message.AcceptEncoding, again}}); got != w {
			t.Errorf("%q is %v, written again as %q it is %v", value, w, again, got)
		}
		if best := w.Best(7); best >= 0 && (w.codings[best] == 0 || w.codings[best] < w.identity) {
			t.Errorf("%q: %s is refused and chosen", value, route.Codings[best])
		}
	})
}

func TestCodingOf(t *testing.T) {
	for value, want := range map[string]string{
		"br": "br", "GZIP": "gzip", "x-gzip": "gzip", " zstd ": "zstd", "identity": "identity", "": "identity",
		"deflate": "identity", "br, gzip": "identity", "*": "identity",
	} {
		if got := string(CodingOf([]message.Field{{"content-encoding", value}}).Append(nil)); got != want {
			t.Errorf("%q: %s", value, got)
		}
	}
	if CodingOf([]message.Field{{"content-encoding", "br"}, {"content-encoding", "gzip"}}) != 0 {
		t.Error("two lines are one coding")
	}
}

func TestAcceptedCodings(t *testing.T) {
	for _, tt := range []struct{ in, want string }{
		{"", "identity"},
		{"gzip", "gzip"},
		{"GZIP , br;q=0.1", "br, gzip"},
		{"x-gzip", "gzip"},
		{"zstd;q=1.0, gzip;q=0", "zstd"},
		{"*", "br, gzip, zstd"},
		{"*, br;q=0", "gzip, zstd"},
		{"br;q=0, *;q=0.5", "gzip, zstd"},
		{"gzip;q=0.0, br;q=0.001", "br"},
		{"*;q=0, gzip", "gzip"},
		{"gzip;q=", "gzip"},
		{"identity;q=0, deflate", "identity"},
		{"br;Q=0", "identity"},
	} {
		if got := string(Accepted([]message.Field{{message.AcceptEncoding, tt.in}}).Append(nil)); got != tt.want {
			t.Errorf("%q: %s, want %s", tt.in, got, tt.want)
		}
	}
}

func FuzzAcceptedCodings(f *testing.F) {
	f.Add("br;q=0, *;q=0.5")
	f.Fuzz(func(t *testing.T, s string) {
		set := Accepted([]message.Field{{message.AcceptEncoding, s}})
		again := string(set.Append(nil))
		if Accepted([]message.Field{{message.AcceptEncoding, again}}) != set {
			t.Errorf("%q is %q, which is something else", s, again)
		}
	})
}
