package worker

// jpeg.go reads and writes the metadata of JPEG files.

import (
	"bytes"
	"encoding/binary"
	"slices"

	"edgecdn/cache/images"
)

// The markers of segments.
const (
	markerBaseline    = 0xc0
	markerExtended    = 0xc1
	markerProgressive = 0xc2
	markerScan        = 0xda
	markerAPP1        = 0xe1
	markerAPP2        = 0xe2
	markerAPP13       = 0xed
)

// The labels with which application segments begin.
const (
	exifLabel      = "Exif\x00\x00"
	xmpLabel       = "http://ns.adobe.com/xap/1.0/\x00"
	profileLabel   = "ICC_PROFILE\x00"
	picturesLabel  = "MPF\x00" // further pictures follow the first
	photoshopLabel = "Photoshop 3.0\x00"
)

// gainMapNames identify a gain map: that of Ultra HDR, of ISO 21496-1, and of Apple.
var gainMapNames = []string{"ns.adobe.com/hdr-gain-map/", "urn:iso:std:iso:ts:21496:-1", "ns.apple.com/HDRGainMap/"}

// readJPEG reads the segments before the first scan.
func (h *header) readJPEG(file []byte) error {
	profileParts := 0
	hasMorePictures := false
	for rest := file[2:]; len(rest) >= 4 && rest[0] == 0xff; {
		marker, end := rest[1], 2+int(binary.BigEndian.Uint16(rest[2:]))
		switch {
		case marker == markerScan:
			h.hasGainMap = hasMorePictures && namesGainMap(file)
			return nil
		case marker == 0xff: // padding
			rest = rest[1:]
			continue
		case end < 4 || end > len(rest):
			return images.Damaged
		}
		data := rest[4:end]
		rest = rest[end:]
		switch {
		case marker == markerBaseline || marker == markerExtended || marker == markerProgressive:
			h.readFrame(data, marker == markerProgressive)
		case marker == markerAPP1 && h.orientation == 0 && bytes.HasPrefix(data, []byte(exifLabel)):
			h.readEXIF(data[len(exifLabel):])
		case marker == markerAPP1 && bytes.HasPrefix(data, []byte(xmpLabel)):
			h.credits.readXMP(data[len(xmpLabel):])
		case marker == markerAPP13 && bytes.HasPrefix(data, []byte(photoshopLabel)):
			h.credits.readIPTC(iptcOf(data[len(photoshopLabel):]))
		case marker == markerAPP2 && bytes.HasPrefix(data, []byte(picturesLabel)):
			hasMorePictures = true
		case marker == markerAPP2 && bytes.HasPrefix(data, []byte(profileLabel)):
			part := data[len(profileLabel):] // its number, the number of parts, and the bytes
			profileParts++
			if len(part) < 2 || int(part[0]) != profileParts {
				return images.UnusualMetadata
			}
			h.profile = append(h.profile, part[2:]...)
		}
	}
	return images.Damaged
}

// namesGainMap searches the whole file, because Apple names the map only in the second picture.
func namesGainMap(file []byte) bool {
	return slices.ContainsFunc(gainMapNames, func(name string) bool { return bytes.Contains(file, []byte(name)) })
}

// readFrame reads the number of components, and how much finer the first is sampled than the others.
func (h *header) readFrame(data []byte, isProgressive bool) {
	if len(data) < 8 {
		return
	}
	components, sampling := data[5], data[7]
	h.isGrey = components == 1
	h.bytesPerPixel = 1 + float64(components-1)/float64(max(1, (sampling>>4)*(sampling&15)))
	if isProgressive {
		h.bytesPerPixel *= 5 // also an int32 for each coefficient
	}
}

// iptcOf returns the IPTC records among Photoshop's resources, or nil.
func iptcOf(resources []byte) []byte {
	const idIPTC, nameAt = 0x0404, 6
	for len(resources) > nameAt && bytes.HasPrefix(resources, []byte("8BIM")) {
		lengthAt := nameAt + even(1+int(resources[nameAt]))
		if lengthAt+4 > len(resources) {
			break
		}
		length, rest := int(binary.BigEndian.Uint32(resources[lengthAt:])), resources[lengthAt+4:]
		if binary.BigEndian.Uint16(resources[4:]) == idIPTC {
			return rest[:min(length, len(rest))]
		}
		resources = rest[min(even(length), len(rest)):]
	}
	return nil
}

// even rounds a length up to the next even number.
func even(length int) int { return length + length%2 }

// addToJPEG adds the metadata to a file from our encoder.
func (m *metadata) addToJPEG(file []byte) []byte {
	const profilePartMax = 0xffff - 2 - len(profileLabel) - 2 // the length, the label and two numbers precede a part
	var segments []byte
	if exif := m.credits.exif(); exif != nil {
		segments = appendSegment(segments, markerAPP1, exifLabel, exif)
	}
	if xmp := m.credits.xmp(); xmp != nil {
		segments = appendSegment(segments, markerAPP1, xmpLabel, xmp)
	}
	parts := slices.Collect(slices.Chunk(m.profile, profilePartMax))
	for i, part := range parts {
		numbered := append([]byte{byte(i + 1), byte(len(parts))}, part...)
		segments = appendSegment(segments, markerAPP2, profileLabel, numbered)
	}
	return slices.Insert(file, 2, segments...)
}

func appendSegment(segments []byte, marker byte, label string, data []byte) []byte {
	segments = append(segments, 0xff, marker)
	segments = binary.BigEndian.AppendUint16(segments, uint16(2+len(label)+len(data)))
	segments = append(segments, label...)
	return append(segments, data...)
}
