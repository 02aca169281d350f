package policy_test

import (
	"strings"
	"testing"

	"edgecdn/cache/policy"
	"edgecdn/request/message"
)

func TestEveryHitGetsTheSameBlock(t *testing.T) {
	for name, c := range map[string]struct {
		p               *policy.Response
		size, encodings int
	}{
		"the largest cached block": {compressible(page), 4092, 1},
		"a larger block":           {stored(page), 4093, 2},
		"slices":                   {received(plain, 200, page).Manifest(plain, 1), 0, 0},
		"trailers":                 {stored(page).WithTrailers(header("a: b")), 0, 0},
	} {
		encodings, block := 0, names(2000)[:c.size]
		p, _, err := policy.Prepare(c.p.Encode(), &[message.ProtoCount]message.Encoder{func(b []byte, _ int, _ []message.Field) []byte {
			encodings++
			return append(b, block...)
		}})
		if err != nil {
			t.Fatal(name, err)
		}
		for hit := range 2 {
			check(t, string(p.Block(message.HTTP1, 1)) == block, true, "%s: hit %d gets the encoded block", name, hit)
		}
		check(t, encodings, c.encodings, "%s: encodings", name)
		check(t, p.Salt(), c.p.Salt(), "%s: salt", name)
	}
}

func TestMemoryEstimateIncludesVaryNames(t *testing.T) {
	encoded := policy.MergeVaryMarker(nil, strings.Split(names(16), ",")).Encode()
	if _, size, err := policy.Prepare(encoded, nil); size < int64(len(encoded)+16*16) {
		t.Errorf("got %d bytes and %v, want at least the encoding and 16 string headers", size, err)
	}
}
