package policy

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"github.com/google/go-cmp/cmp"

	"edgecdn/internal/buffers"
	"edgecdn/request/message"
)

func sampleResponse() *Response {
	p := &Response{status: 200, flags: flagNoCache | flagAllowsAuthorization, ageZeroAt: 5, freshUntil: -7,
		staleWhileRevalidate: 1 << 40, staleIfError: 3,
		fields:   pack([]message.Field{{"etag", `"1"`}, {"last-modified", "Mon, 01 Jan 2024 00:00:00 GMT"}, {"x", ""}}),
		trailers: []message.Field{{"x-sum", "1"}}}
	p.precomputeFields()
	return p
}

func TestResponseRoundTrip(t *testing.T) {
	for name, want := range map[string]*Response{
		"response": sampleResponse(),
		"marker":   newVaryMarker([]string{"accept", "accept-language"}),
		"empty":    {status: 404},
		"trailers": {status: 200, trailers: make([]message.Field, 3)}, // the shortest encoding of a list
		"sliced":   {status: 200, isManifest: true, slicedSize: 1 << 40, salt: "12345678"},
	} {
		got, err := Decode(want.Encode())
		if err != nil {
			t.Fatal(name, err)
		}
		if diff := cmp.Diff(want, got, cmp.AllowUnexported(Response{}, packedFields{})); diff != "" {
			t.Error(name, diff)
		}
	}
	if p := sampleResponse(); p.etag != `"1"` || p.lastModified != 1704067200 {
		t.Error("validators were not read", p.etag, p.lastModified)
	}
}

func TestDecodeRejectsCorruptHeader(t *testing.T) {
	whole := sampleResponse().Encode()
	for n := range whole {
		if _, err := Decode(whole[:n]); err == nil {
			t.Errorf("the first %d of %d bytes were taken", n, len(whole))
		}
	}
	if _, err := Decode(append(whole, 0)); err == nil {
		t.Error("a byte too many was taken")
	}
	newer := append([]byte{codecVersion + 1}, whole[1:]...)
	if _, err := Decode(newer); err == nil {
		t.Error("a newer version was taken")
	}
}

func TestReleasedMarkerWithAWithdrawalOpens(t *testing.T) {
	const released = "\x02\x02" + "\x04salt" + "\x03" + "\x01\x06accept" + "\x01\x02\xd0\x0f"
	p, err := Decode([]byte(released))
	if err != nil || p.withdrawnAt != 1000 || string(p.Encode()) != released {
		t.Errorf("got %+v, %v; want a marker withdrawn at 1000 that encodes as before", p, err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(sampleResponse().Encode())
	f.Add(newVaryMarker([]string{"accept"}).Encode())
	f.Add((&Response{status: 200, isManifest: true, slicedSize: 5, salt: "s"}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := Decode(b)
		if err != nil {
			return
		}
		again, err := Decode(p.Encode())
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(p, again, cmp.AllowUnexported(Response{}, packedFields{})); diff != "" {
			t.Error(diff)
		}
	})
}

func TestPrepareEstimatesMemory(t *testing.T) {
	header := sampleResponse().Encode()
	value, bytes, err := Prepare(header, nil)
	if value == nil || err != nil || bytes <= int64(len(header)) {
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

// Each protocol's block is cached, also under concurrency. Large blocks are rebuilt for each hit, and a
// protocol without an encoder has none.
func TestHeaderBlocks(t *testing.T) {
	encoder := func(proto byte) message.Encoder {
		return func(b []byte, status int, fields []message.Field) []byte {
			b = append(b, proto)
			for _, f := range fields {
				b = append(append(b, f.Name...), f.Value...)
			}
			return b
		}
	}
	encoders := &[message.ProtoCount]message.Encoder{encoder(1), nil, encoder(3)}
	for _, long := range []int{10, headerBlockBytesMax} {
		header := (&Response{status: 200, fields: pack([]message.Field{{"x-long", strings.Repeat("x", long)}})}).Encode()
		p, _, err := Prepare(header, encoders)
		if err != nil {
			t.Fatal(err)
		}
		var group sync.WaitGroup
		for range 4 {
			group.Go(func() {
				for _, proto := range []message.Proto{message.HTTP1, message.HTTP3} {
					b := p.Block(proto, 1234)
					if b[0] != byte(proto) || !bytes.Contains(b, []byte("content-length1234")) {
						t.Errorf("protocol %d: %.60q", proto, b)
					}
				}
			})
		}
		group.Wait()
		once, again := p.Block(message.HTTP1, 1234), p.Block(message.HTTP1, 1234)
		if kept := &once[0] == &again[0]; kept != (long < headerBlockBytesMax) {
			t.Errorf("a header with a field of %d bytes is kept: %v", long, kept)
		}
		if p.Block(message.HTTP2, 1234) != nil {
			t.Error("a block that nobody encodes")
		}
	}
}

func TestPackedFieldsReadBack(t *testing.T) {
	var fields []message.Field
	for i := range 200 { // covers counts of 1-2 varint bytes and lengths of 1-3
		packed := pack(fields)
		if !slices.Equal(packed.list(), fields) {
			t.Fatalf("%d fields are not read back", i)
		}
		encoded := packed.appendEncoded(nil)
		if !bytes.Equal(encoded, appendFields(nil, fields)) {
			t.Fatalf("%d fields are not in the stored format", i)
		}
		whole, cut := decoder{rest: buffers.UnsafeString(encoded)}, decoder{rest: buffers.UnsafeString(encoded[:len(encoded)-1])}
		if whole.packedFields() != packed || !cut.packedFields().empty() || cut.err == nil {
			t.Fatalf("%d fields: whole %v, cut short %v", i, whole.err, cut.err)
		}
		length := i
		if i == 150 {
			length = 20_000
		}
		fields = append(fields, message.Field{strings.Repeat("n", i+1), strings.Repeat("v", length)})
	}
}

// A Response must have the size that Prepare assumes: an allocation size class that is aligned to CPU
// cache lines.
func TestResponseSizeClass(t *testing.T) {
	var p Response
	if size := unsafe.Sizeof(p); size != 256 {
		t.Errorf("a decoded header takes %d bytes: adapt what prepare charges", size)
	}
}

func TestImpossibleFieldCountAllocatesNothing(t *testing.T) {
	damaged := "\x64" + strings.Repeat("\x00", 199) // 100 fields take at least 200 bytes
	var d decoder
	allocations := testing.AllocsPerRun(100, func() {
		d = decoder{rest: damaged}
		d.fields()
	})
	if allocations != 0 || d.err == nil {
		t.Errorf("got %v allocations and error %v, want an error without allocating", allocations, d.err)
	}
}

func TestPackingAllocatesOnce(t *testing.T) {
	fields := slices.Repeat([]message.Field{{"link", strings.Repeat("v", 200)}}, 200)
	if n := testing.AllocsPerRun(100, func() { pack(fields) }); n != 1 {
		t.Errorf("got %v allocations, want 1", n)
	}
}
