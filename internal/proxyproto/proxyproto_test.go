package proxyproto

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"testing"
)

// v2 builds a version 2 header from hexadecimal parts.
func v2(parts ...string) string {
	b, err := hex.DecodeString(strings.Join(parts, ""))
	if err != nil {
		panic(err)
	}
	return SignatureV2 + string(b)
}

// v2Client is a version 2 header for 192.0.2.7:8000, with one TLV field.
var v2Client = v2("2111", "0010", "c0000207", "7f000001", "1f40", "01bb", "04000161")

func TestRead(t *testing.T) {
	const refused, none = "refused", "invalid AddrPort invalid AddrPort"
	for _, test := range []struct{ name, in, want string }{
		{"v1 IPv4", "PROXY TCP4 192.0.2.7 127.0.0.1 8000 443\r\n", "192.0.2.7:8000 127.0.0.1:443"},
		{"v1 IPv6", "PROXY TCP6 2001:db8::7 ::1 8000 443\r\n", "[2001:db8::7]:8000 [::1]:443"},
		{"v1 unknown", "PROXY UNKNOWN\r\n", none},
		{"v1 unknown with more", "PROXY UNKNOWN ffff:f...f:ffff 65535\r\n", none},
		{"v1 LF alone", "PROXY TCP4 192.0.2.7 127.0.0.1 8000 443\n", refused},
		{"v1 two spaces", "PROXY  TCP4 192.0.2.7 127.0.0.1 8000 443\r\n", refused},
		{"v1 lower case", "PROXY tcp4 192.0.2.7 127.0.0.1 8000 443\r\n", refused},
		{"v1 wrong family", "PROXY TCP4 2001:db8::7 ::1 8000 443\r\n", refused},
		{"v1 zone", "PROXY TCP6 fe80::1%eth0 ::1 8000 443\r\n", refused},
		{"v1 leading zeros", "PROXY TCP4 192.0.2.7 127.0.0.1 08000 443\r\n", refused},
		{"v1 port", "PROXY TCP4 192.0.2.7 127.0.0.1 80000 443\r\n", refused},
		{"v1 one address", "PROXY TCP4 192.0.2.7 8000\r\n", refused},
		{"v1 CR inside", "PROXY UNKNOWN \r \r\n", refused},
		{"v1 endless", "PROXY UNKNOWN " + strings.Repeat("x", 200) + "\r\n", refused},
		{"v2 IPv4", v2Client, "192.0.2.7:8000 127.0.0.1:443"},
		{"v2 IPv6", v2("2121", "0024", "20010db8000000000000000000000007", "00000000000000000000000000000001", "1f40", "01bb"), "[2001:db8::7]:8000 [::1]:443"},
		{"v2 local", v2("2000", "0000"), none},
		{"v2 unspecified", v2("2100", "0004", "01020304"), none},
		{"v2 version", v2("1111", "000c", "c0000207", "7f000001", "1f40", "01bb"), refused},
		{"v2 command", v2("2211", "000c", "c0000207", "7f000001", "1f40", "01bb"), refused},
		{"v2 UDP over IPv4", v2("2112", "000c", "c0000207", "7f000001", "1f40", "01bb"), "192.0.2.7:8000 127.0.0.1:443"},
		{"v2 UDP over IPv6", v2("2122", "0024", "20010db8000000000000000000000007", "00000000000000000000000000000001", "1f40", "01bb"), "[2001:db8::7]:8000 [::1]:443"},
		{"v2 unix stream", v2("2131", "00d8") + strings.Repeat("x", 216), none},
		{"v2 unix datagram", v2("2132", "00d9") + strings.Repeat("x", 217), none},
		{"v2 unix short", v2("2131", "00d7") + strings.Repeat("x", 215), refused},
		{"v2 unassigned family", v2("2141", "0000"), refused},
		{"v2 short", v2("2111", "000b", "c0000207", "7f000001", "1f40", "01"), refused},
		{"v2 cut", v2("2111", "000c", "c0000207"), refused},
		{"v2 with all the fields that fit", v2("2111", "ffff", "c0000207", "7f000001", "1f40", "01bb") + strings.Repeat("x", 65523), "192.0.2.7:8000 127.0.0.1:443"},
		{"nothing", "", refused},
		{"HTTP", "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n", refused},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := strings.NewReader(test.in + "what follows")
			if strings.HasSuffix(test.name, "cut") || test.in == "" {
				r = strings.NewReader(test.in)
			}
			got, err := Read(r)
			rest, _ := io.ReadAll(r)
			switch {
			case test.want == refused && err == nil:
				t.Errorf("got %v, want an error", got)
			case test.want != refused && (err != nil || fmt.Sprint(got.Client, " ", got.Local) != test.want || string(rest) != "what follows"):
				t.Errorf("got %v, %v, left %q; want %s", got, err, rest, test.want)
			}
		})
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("PROXY TCP4 192.0.2.7 127.0.0.1 8000 443\r\nGET"))
	f.Add([]byte("PROXY TCP6 2001:db8::7 ::1 8000 443\r\n"))
	f.Add([]byte("PROXY UNKNOWN\r\n"))
	f.Add([]byte(v2Client))
	f.Add([]byte(v2("2121", "0024", "20010db8000000000000000000000007", "00000000000000000000000000000001", "1f40", "01bb")))
	f.Fuzz(func(t *testing.T, in []byte) {
		r := bytes.NewReader(in)
		client, err := Read(r)
		used := in[:len(in)-r.Len()]
		if err != nil {
			return
		}
		if !bytes.HasPrefix(used, []byte(SignatureV1)) && !bytes.HasPrefix(used, []byte(SignatureV2)) {
			t.Fatalf("%q is taken for a header", used)
		}
		if again, err := Read(bytes.NewReader(used)); err != nil || again != client {
			t.Fatalf("what was used of it reads as %v, %v; before %v", again, err, client)
		}
		for n := range len(used) {
			if _, err := Read(bytes.NewReader(used[:n])); err == nil {
				t.Fatalf("%d of %d bytes are enough", n, len(used))
			}
		}
	})
}
