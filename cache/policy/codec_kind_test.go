package policy

import (
	"math"
	"testing"

	"edgecdn/request/message"
)

func TestEncodesResponse(t *testing.T) {
	const now = 1.7e18
	small := &Response{status: 200, ageZeroAt: now, freshUntil: now, fields: pack([]message.Field{{Name: "a"}})}
	sliced := &Response{status: 200, ageZeroAt: now, freshUntil: math.MaxInt64, fields: small.fields, isManifest: true, salt: newSalt()}
	marker := &Response{varyBy: []string{"accept-language", "origin"}, salt: newSalt()}
	for _, p := range []*Response{small, small.PartHeader(), sliced, sliced.PartHeader(), marker} {
		if b := p.Encode(); EncodesResponse([2]byte(b), len(b)) != p.IsResponse() {
			t.Errorf("%x: want %v", b, p.IsResponse())
		}
	}
}
