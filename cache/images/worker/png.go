package worker

// png.go reads and writes the metadata of PNG files.

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"edgecdn/cache/images"
)

const (
	pngSignature = "\x89PNG\r\n\x1a\n"
	xmpKeyword   = "XML:com.adobe.xmp"
	// inflatedBytesMax limits what one chunk may inflate to.
	inflatedBytesMax = profileBytesMax + 1
	// The chunk cICP names the primaries, the tone curve, the matrix and the range.
	codePointsSRGB      = "\x01\x0d\x00\x01"
	codePointsDisplayP3 = "\x0c\x0d\x00\x01"
)

// pngColours is what the chunks say about colours, in the order of their precedence.
type pngColours struct {
	codePoints    string
	profile       []byte
	isSRGB        bool
	hasOwnNumbers bool // for gamma or primaries
}

// readPNG reads all chunks.
func (h *header) readPNG(file []byte) error {
	const frameBytes = 12 // length, type and checksum
	var colours pngColours
	h.isLossless = true
	for rest := file[len(pngSignature):]; len(rest) >= frameBytes; {
		length := int(binary.BigEndian.Uint32(rest))
		if length > len(rest)-frameBytes {
			break // the decoder judges it
		}
		kind, data := string(rest[4:8]), rest[8:8+length]
		rest = rest[frameBytes+length:]
		switch {
		case kind == "IHDR" && length == 13:
			depth, colourType, interlaced := data[8], data[9], data[12]
			h.isGrey = colourType&2 == 0
			h.mayHaveAlpha = colourType&4 != 0
			h.bytesPerPixel = 4 * float64(1+depth/16) * float64(1+interlaced)
		case kind == "tRNS":
			h.mayHaveAlpha = true
		case kind == "acTL":
			return images.Animated
		case kind == "gmAP":
			h.hasGainMap = true
		case kind == "eXIf":
			h.readEXIF(data)
		case kind == "tEXt" || kind == "zTXt" || kind == "iTXt":
			h.readPNGText(kind, data)
		default:
			if err := colours.read(kind, data); err != nil {
				return err
			}
		}
	}
	if h.orientation > upright { // only some browsers turn a PNG
		return images.UnusualMetadata
	}
	var err error
	h.profile, err = colours.asProfile()
	return err
}

// read ignores a chunk that says nothing about colours.
func (c *pngColours) read(kind string, data []byte) error {
	switch kind {
	case "cICP":
		c.codePoints = string(data)
	case "sRGB":
		c.isSRGB = true
	case "gAMA":
		c.hasOwnNumbers = c.hasOwnNumbers || !isNear(data, 45455)
	case "cHRM":
		c.hasOwnNumbers = c.hasOwnNumbers || !isNear(data, 31270, 32900, 64000, 33000, 30000, 60000, 15000, 6000)
	case "iCCP":
		_, compressed, _ := bytes.Cut(data, []byte{0, 0}) // after the name and the method
		profile, err := inflate(compressed)
		if err != nil || c.profile != nil {
			return images.UnusualMetadata
		}
		c.profile = profile
	}
	return nil
}

// asProfile returns the ICC profile that gives the same colours, or nil for sRGB.
func (c *pngColours) asProfile() ([]byte, error) {
	switch {
	case c.codePoints == codePointsSRGB:
		return nil, nil
	case c.codePoints == codePointsDisplayP3:
		return displayP3Profile(), nil
	case c.codePoints != "", c.profile == nil && !c.isSRGB && c.hasOwnNumbers:
		return nil, images.UnusualColours
	}
	return c.profile, nil
}

// isNear reports whether a chunk has about these numbers, which are those of sRGB in units of 0.00001.
func isNear(data []byte, want ...int) bool {
	const tolerance = 100
	if len(data) != 4*len(want) {
		return false
	}
	for i, n := range want {
		difference := int(binary.BigEndian.Uint32(data[4*i:])) - n
		if max(difference, -difference) > tolerance {
			return false
		}
	}
	return true
}

// readPNGText takes the credits from a chunk of text. Browsers ignore a damaged one.
func (h *header) readPNGText(kind string, data []byte) {
	keyword, rest, _ := bytes.Cut(data, []byte{0})
	switch string(keyword) {
	case "Author":
		h.credits.setCreators(legacyText(pngText(kind, rest)))
	case "Copyright":
		setOnce(&h.credits.rights, legacyText(pngText(kind, rest)))
	case xmpKeyword:
		h.credits.readXMP(pngText(kind, rest))
	}
}

// pngText returns the text in what follows a chunk's keyword, or nil if it is damaged.
func pngText(kind string, rest []byte) []byte {
	if kind == "tEXt" {
		return rest
	}
	if len(rest) < 2 {
		return nil
	}
	text := rest[1:] // after the method of compression
	if kind == "iTXt" {
		parts := bytes.SplitN(rest[2:], []byte{0}, 3) // the language, the translated keyword and the text
		text = parts[len(parts)-1]
		if isCompressed := rest[0] != 0; !isCompressed {
			return text
		}
	}
	text, _ = inflate(text)
	return text
}

func inflate(compressed []byte) ([]byte, error) {
	r, err := zlib.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, inflatedBytesMax))
}

// addToPNG adds the metadata to a file from our encoder.
func (m *metadata) addToPNG(file []byte) []byte {
	const headerEnd = len(pngSignature) + 25 // after the chunk IHDR
	var chunks []byte
	if m.profile != nil {
		data := bytes.NewBufferString("ICC\x00\x00") // the profile's name and the method
		w := zlib.NewWriter(data)
		_, _ = w.Write(m.profile) // a buffer never fails
		_ = w.Close()
		chunks = appendPNGChunk(chunks, "iCCP", data.Bytes())
	}
	if exif := m.credits.exif(); exif != nil {
		chunks = appendPNGChunk(chunks, "eXIf", exif)
	}
	if xmp := m.credits.xmp(); xmp != nil {
		const head = xmpKeyword + "\x00\x00\x00\x00\x00" // uncompressed, and without a language
		chunks = appendPNGChunk(chunks, "iTXt", append([]byte(head), xmp...))
	}
	return slices.Insert(file, headerEnd, chunks...)
}

func appendPNGChunk(chunks []byte, kind string, data []byte) []byte {
	typed := append([]byte(kind), data...)
	chunks = binary.BigEndian.AppendUint32(chunks, uint32(len(data)))
	chunks = append(chunks, typed...)
	return binary.BigEndian.AppendUint32(chunks, crc32.ChecksumIEEE(typed))
}
