package cache

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"edgecdn/cache/store"
)

func sample() *response {
	p := &response{status: 200, flags: flagNoCache | flagAuthorized, ageZero: 5, freshUntil: -7,
		staleWhileRevalidate: 1 << 40, staleIfError: 3,
		fields:   pack([]Field{{"etag", `"1"`}, {"last-modified", "Mon, 01 Jan 2024 00:00:00 GMT"}, {"x", ""}}),
		trailers: []Field{{"x-sum", "1"}}}
	p.index()
	return p
}

func TestResponseRoundTrip(t *testing.T) {
	for name, want := range map[string]*response{
		"response": sample(),
		"marker":   newMarker([]string{"accept", "accept-language"}),
		"empty":    {status: 404},
		"sliced":   {status: 200, sliced: true, total: 1 << 40, salt: "12345678"},
	} {
		got, err := decode(want.encode())
		if err != nil {
			t.Fatal(name, err)
		}
		if diff := cmp.Diff(want, got, cmp.AllowUnexported(response{}, packedFields{})); diff != "" {
			t.Error(name, diff)
		}
	}
	if p := sample(); p.etag != `"1"` || p.lastModified != 1704067200 {
		t.Error("validators were not read", p.etag, p.lastModified)
	}
}

func TestDecodeRefusesDamage(t *testing.T) {
	whole := sample().encode()
	for n := range whole {
		if _, err := decode(whole[:n]); err == nil {
			t.Errorf("the first %d of %d bytes were taken", n, len(whole))
		}
	}
	if _, err := decode(append(whole, 0)); err == nil {
		t.Error("a byte too many was taken")
	}
	newer := append([]byte{codecVersion + 1}, whole[1:]...)
	if _, err := decode(newer); err == nil {
		t.Error("a newer version was taken")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(sample().encode())
	f.Add(newMarker([]string{"accept"}).encode())
	f.Add((&response{status: 200, sliced: true, total: 5, salt: "s"}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := decode(b)
		if err != nil {
			return
		}
		again, err := decode(p.encode())
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(p, again, cmp.AllowUnexported(response{}, packedFields{})); diff != "" {
			t.Error(diff)
		}
	})
}

func TestPrepareCharges(t *testing.T) {
	header := sample().encode()
	value, bytes, err := Prepare(&store.Meta{Header: header})
	if _, ok := value.(*response); !ok || err != nil || bytes <= int64(len(header)) {
		t.Error(value, bytes, err)
	}
}

func TestValidETag(t *testing.T) {
	for tag, want := range map[string]bool{`"a"`: true, `W/"a"`: true, `""`: true, `a`: false, `"a`: false,
		`"a"b"`: false, ``: false, `W/`: false, `w/"a"`: false, "\"a b\"": false, "\"\x7f\"": false, "\"\xff\"": true} {
		if got := validETag(tag); got != want {
			t.Errorf("%q: %v", tag, got)
		}
	}
}

// Each protocol gets the header that its encoder makes, once, whoever asks at the same time;
// large ones are made for each hit, and where there is no encoder there is none.
func TestHeaderBlocks(t *testing.T) {
	encoder := func(proto byte) Encoder {
		return func(b []byte, status int, fields []Field) []byte {
			b = append(b, proto)
			for _, f := range fields {
				b = append(append(b, f.Name...), f.Value...)
			}
			return b
		}
	}
	prepare := Preparer([protos]Encoder{encoder(1), nil, encoder(3)})
	for _, long := range []int{10, blockMax} {
		header := (&response{status: 200, fields: pack([]Field{{"x-long", strings.Repeat("x", long)}})}).encode()
		value, _, err := prepare(&store.Meta{Header: header})
		if err != nil {
			t.Fatal(err)
		}
		p := value.(*response)
		var group sync.WaitGroup
		for range 4 {
			group.Go(func() {
				for _, proto := range []Proto{HTTP1, HTTP3} {
					b := p.block(proto, 1234)
					if b[0] != byte(proto) || !bytes.Contains(b, []byte("content-length1234")) {
						t.Errorf("protocol %d: %.60q", proto, b)
					}
				}
			})
		}
		group.Wait()
		once, again := p.block(HTTP1, 1234), p.block(HTTP1, 1234)
		if kept := &once[0] == &again[0]; kept != (long < blockMax) {
			t.Errorf("a header with a field of %d bytes is kept: %v", long, kept)
		}
		if p.block(HTTP2, 1234) != nil {
			t.Error("a block that nobody encodes")
		}
	}
}
