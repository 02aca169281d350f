package worker

// icc.go chooses the ICC profile of a copy. A copy has the numbers of the original's pixels, so no colour is converted.

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"edgecdn/cache/images"
)

const (
	profileBytesMax    = 1 << 20
	profileHeaderBytes = 128
	tagEntryBytes      = 12 // a tag's name, offset and length
)

// primaries has X, Y and Z of red, green and blue, adapted to the white D50.
type primaries [3][3]float64

var (
	primariesSRGB = primaries{{0.43607, 0.22249, 0.01392}, {0.38515, 0.71687, 0.09708}, {0.14307, 0.06061, 0.71410}}
	primariesP3   = primaries{{0.51512, 0.24120, -0.00105}, {0.29198, 0.69225, 0.04189}, {0.15710, 0.06657, 0.78407}}
)

// profileForCopy returns the profile with which RGB pixels look like the original's, or nil for sRGB.
func profileForCopy(original []byte, isGrey bool) ([]byte, error) {
	if original == nil || isCommonSRGB(original) {
		return nil, nil
	}
	if len(original) < profileHeaderBytes+4 || len(original) > profileBytesMax {
		return nil, images.UnusualColours
	}
	switch space := string(original[16:20]); {
	case space == "RGB " && (!isGrey || bytes.Equal(original, displayP3Profile())): // whose greys are those of sRGB
		return original, nil
	case space == "GRAY" && isGrey:
		return profileWithGreyCurve(original)
	}
	return nil, images.UnusualColours
}

// isCommonSRGB recognises the profile that most programs embed. Its name alone would also match linear variants.
func isCommonSRGB(profile []byte) bool {
	return len(profile) == 3144 && bytes.Contains(profile, []byte("sRGB IEC61966-2.1"))
}

// profileWithGreyCurve gives red, green and blue the tone curve of a grey profile. That is exact only if the curve
// yields luminance, and no table takes precedence.
func profileWithGreyCurve(grey []byte) ([]byte, error) {
	curve := profileTag(grey, "kTRC")
	isCurve := bytes.HasPrefix(curve, []byte("curv")) || bytes.HasPrefix(curve, []byte("para"))
	if !isCurve || string(grey[20:24]) != "XYZ " || profileTag(grey, "A2B0") != nil {
		return nil, images.UnusualColours
	}
	return newProfile("Grey", primariesSRGB, curve), nil
}

// profileTag returns the data of a tag, or nil.
func profileTag(profile []byte, name string) []byte {
	count, table := int(binary.BigEndian.Uint32(profile[profileHeaderBytes:])), profile[profileHeaderBytes+4:]
	for i := range min(count, len(table)/tagEntryBytes) {
		entry := table[i*tagEntryBytes:]
		offset, length := int(binary.BigEndian.Uint32(entry[4:])), int(binary.BigEndian.Uint32(entry[8:]))
		if string(entry[:4]) == name && offset+length <= len(profile) {
			return profile[offset:][:length]
		}
	}
	return nil
}

func displayP3Profile() []byte {
	const kind = "para\x00\x00\x00\x00" + "\x00\x03\x00\x00" // a power with a linear start
	curveOfSRGB := appendFixed([]byte(kind), 2.4, 1/1.055, 0.055/1.055, 1/12.92, 0.04045)
	return newProfile("Display P3", primariesP3, curveOfSRGB)
}

// newProfile returns a display profile of version 4, whose channels share one tone curve.
func newProfile(name string, colours primaries, curve []byte) []byte {
	xyz := func(v [3]float64) []byte { return appendFixed([]byte("XYZ \x00\x00\x00\x00"), v[:]...) }
	white := xyz([3]float64{0.9642, 1, 0.8249})
	tags := []struct {
		names []string
		data  []byte
	}{
		{[]string{"desc"}, profileText(name)},
		{[]string{"cprt"}, profileText("CC0")},
		{[]string{"wtpt"}, white},
		{[]string{"rXYZ"}, xyz(colours[0])},
		{[]string{"gXYZ"}, xyz(colours[1])},
		{[]string{"bXYZ"}, xyz(colours[2])},
		{[]string{"rTRC", "gTRC", "bTRC"}, curve},
	}
	const tagCount = 9
	const dataAt = profileHeaderBytes + 4 + tagCount*tagEntryBytes
	table := appendNumbers(nil, tagCount)
	var data []byte
	for _, tag := range tags {
		for _, name := range tag.names {
			table = appendNumbers(append(table, name...), dataAt+len(data), len(tag.data))
		}
		data = append(data, tag.data...)
		data = append(data, make([]byte, -len(data)&3)...) // each tag starts at a multiple of 4
	}
	head := make([]byte, profileHeaderBytes)
	copy(head, appendNumbers(nil, dataAt+len(data)))
	copy(head[8:], "\x04\x00\x00\x00"+"mntr"+"RGB "+"XYZ ")
	copy(head[24:], "\x07\xd0\x00\x01\x00\x01") // a fixed date, so that a copy has the same bytes on all nodes
	copy(head[36:], "acsp")
	copy(head[68:], white[8:])
	return slices.Concat(head, table, data)
}

// profileText returns a tag with an ASCII text.
func profileText(text string) []byte {
	const records, recordBytes, textAt = 1, 12, 28
	tag := appendNumbers([]byte("mluc"), 0, records, recordBytes)
	tag = appendNumbers(append(tag, "enUS"...), 2*len(text), textAt)
	for _, letter := range []byte(text) {
		tag = append(tag, 0, letter)
	}
	return tag
}

func appendNumbers(b []byte, numbers ...int) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint32(b, uint32(n))
	}
	return b
}

// appendFixed appends numbers with 16 binary places.
func appendFixed(b []byte, numbers ...float64) []byte {
	for _, n := range numbers {
		b = appendNumbers(b, int(math.Round(n*65536)))
	}
	return b
}
