package worker

// exif.go reads the few EXIF fields that change how an image is shown, or that name its author.

import (
	"encoding/binary"
	"image"
)

const (
	tagOrientation    = 0x112
	tagXResolution    = 0x11a
	tagYResolution    = 0x11b
	tagResolutionUnit = 0x128
	tagArtist         = 0x13b
	tagCopyright      = 0x8298
	tagInnerDirectory = 0x8769
	tagPixelWidth     = 0xa002
	tagPixelHeight    = 0xa003

	typeText, typeShort, typeLong, typeFraction = 2, 3, 4, 5

	tiffHeaderBytes, entryBytes = 8, 12
)

// directory is a list of EXIF fields. Its methods return zero for a field that is missing or damaged.
type directory struct {
	tiff  []byte
	order binary.ByteOrder
	start int
}

// readEXIF reads a TIFF structure. Like a browser, it takes an invalid orientation for upright.
func (h *header) readEXIF(tiff []byte) {
	h.orientation = upright
	if len(tiff) < tiffHeaderBytes {
		return
	}
	main := directory{tiff: tiff, order: binary.BigEndian}
	if tiff[0] == 'I' {
		main.order = binary.LittleEndian
	}
	main.start = int(main.order.Uint32(tiff[4:]))
	if orientation := main.short(tagOrientation); orientation > upright && orientation < len(turns) {
		h.orientation = orientation
	}
	h.shownWidth = main.shownWidth(h.size)
	h.credits.artist = cleanText(string(main.value(tagArtist, typeText, 1)))
	h.credits.copyright = cleanText(string(main.value(tagCopyright, typeText, 1)))
}

// shownWidth returns the "density-corrected natural width" of the HTML standard, or 0 if browsers go by the pixels.
func (d directory) shownWidth(pixels image.Point) int {
	const inches, cssDotsPerInch = 2, 72
	inner := directory{d.tiff, d.order, d.number(tagInnerDirectory)}
	shown := image.Pt(inner.number(tagPixelWidth), inner.number(tagPixelHeight))
	agrees := func(pixels, shown int, resolution uint16) bool {
		difference := float64(pixels)*cssDotsPerInch/d.fraction(resolution) - float64(shown)
		return difference > -1 && difference < 1
	}
	if shown == pixels || d.short(tagResolutionUnit) != inches {
		return 0
	}
	if !agrees(pixels.X, shown.X, tagXResolution) || !agrees(pixels.Y, shown.Y, tagYResolution) {
		return 0
	}
	return shown.X
}

// value returns the bytes of a field with this tag and type, whose elements have the given size.
func (d directory) value(tag, kind uint16, elementBytes int) []byte {
	if d.start < tiffHeaderBytes || d.start+2 > len(d.tiff) {
		return nil
	}
	entries := d.tiff[d.start+2:]
	for i := range min(int(d.order.Uint16(d.tiff[d.start:])), len(entries)/entryBytes) {
		entry := entries[i*entryBytes:]
		if d.order.Uint16(entry) != tag || d.order.Uint16(entry[2:]) != kind {
			continue
		}
		length, offset := elementBytes*int(d.order.Uint32(entry[4:])), int(d.order.Uint32(entry[8:]))
		if length <= 4 {
			return entry[8:][:length]
		}
		if offset+length <= len(d.tiff) {
			return d.tiff[offset:][:length]
		}
	}
	return nil
}

func (d directory) short(tag uint16) int {
	if value := d.value(tag, typeShort, 2); len(value) > 0 {
		return int(d.order.Uint16(value))
	}
	return 0
}

// number returns a long or short number.
func (d directory) number(tag uint16) int {
	if value := d.value(tag, typeLong, 4); len(value) > 0 {
		return int(d.order.Uint32(value))
	}
	return d.short(tag)
}

func (d directory) fraction(tag uint16) float64 {
	if value := d.value(tag, typeFraction, 8); len(value) > 0 {
		return float64(d.order.Uint32(value)) / float64(d.order.Uint32(value[4:]))
	}
	return 0
}
