package worker

// webp.go decodes WebP files, and reads and writes their metadata.

import (
	"bytes"
	"encoding/binary"
	"image"
	"io"
	"slices"

	"golang.org/x/image/webp"

	"edgecdn/cache/images"
)

const (
	riffHeaderBytes = 12
	// The flags in the chunk VP8X.
	flagXMP, flagEXIF, flagAlpha, flagProfile = 0x04, 0x08, 0x10, 0x20
)

// decodeWebP corrects the decoder's result for a lossy file, whose planes have a narrower range than JPEG's.
func decodeWebP(r io.Reader) (image.Image, error) {
	m, err := webp.Decode(r)
	switch m := m.(type) {
	case *image.YCbCr:
		widenRange(m)
	case *image.NYCbCrA:
		widenRange(&m.YCbCr)
	}
	return m, err
}

func widenRange(m *image.YCbCr) {
	for i, luma := range m.Y {
		m.Y[i] = rounded((float32(luma) - 16) * 255 / 219)
	}
	for _, plane := range [][]byte{m.Cb, m.Cr} {
		for i, chroma := range plane {
			plane[i] = rounded((float32(chroma)-128)*255/224 + 128)
		}
	}
}

// readWebP reads all chunks.
func (h *header) readWebP(file []byte) error {
	const frameBytes = 8 // type and length
	var flags byte
	h.bytesPerPixel = 1.5
	for rest := file[riffHeaderBytes:]; len(rest) >= frameBytes; {
		kind, length := string(rest[:4]), int(binary.LittleEndian.Uint32(rest[4:]))
		rest = rest[frameBytes:]
		if length > len(rest) {
			return images.Damaged
		}
		data := rest[:length]
		rest = rest[min(even(length), len(rest)):]
		switch {
		case kind == "VP8X" && length > 0:
			flags = data[0]
		case kind == "ANIM":
			return images.Animated
		case kind == "VP8L" || kind == "ALPH":
			h.isLossless = kind == "VP8L"
			h.mayHaveAlpha = true
			h.bytesPerPixel = 8 // the decoder of both may hold the pixels twice
		case kind == "ICCP" && flags&flagProfile != 0:
			h.profile = data
		case kind == "EXIF":
			h.readEXIF(bytes.TrimPrefix(data, []byte(exifLabel)))
		case kind == "XMP ":
			h.credits.readXMP(data)
		}
	}
	if h.orientation > upright { // only some browsers turn a WebP file
		return images.UnusualMetadata
	}
	return nil
}

// addToWebP adds the metadata to a file from our encoder.
func (m *metadata) addToWebP(file []byte, size image.Point, opaque bool) []byte {
	const extendedBytes = 18 // the chunk VP8X
	chunks := file[riffHeaderBytes:]
	if bytes.HasPrefix(chunks, []byte("VP8X")) {
		chunks = chunks[extendedBytes:]
	}
	var flags uint32
	if m.profile != nil {
		flags |= flagProfile
		chunks = append(riffChunk("ICCP", m.profile), chunks...)
	}
	if exif := m.credits.exif(); exif != nil {
		flags |= flagEXIF
		chunks = append(chunks, riffChunk("EXIF", exif)...)
	}
	if xmp := m.credits.xmp(); xmp != nil {
		flags |= flagXMP
		chunks = append(chunks, riffChunk("XMP ", xmp)...)
	}
	if flags == 0 {
		return file
	}
	if !opaque {
		flags |= flagAlpha
	}
	canvas := binary.LittleEndian.AppendUint64(nil, uint64(size.X-1)|uint64(size.Y-1)<<24)[:6]
	extended := append(binary.LittleEndian.AppendUint32(nil, flags), canvas...)
	return riffChunk("RIFF", slices.Concat([]byte("WEBP"), riffChunk("VP8X", extended), chunks))
}

func riffChunk(kind string, data []byte) []byte {
	head := binary.LittleEndian.AppendUint32([]byte(kind), uint32(len(data)))
	return slices.Concat(head, data, make([]byte, len(data)%2))
}
