package worker

// header.go reads what decides a conversion before any pixel is decoded.

import (
	"bytes"
	"image"
	"image/color"
	"image/jpeg"
	"image/png"
	"io"

	"golang.org/x/image/webp"

	"edgecdn/cache/images"
	"edgecdn/request/route"
)

// A format is a kind of original. Package image would also find the decoder that the encoder's module registers.
type format struct {
	decodeConfig func(io.Reader) (image.Config, error)
	decode       func(io.Reader) (image.Image, error)
	readMetadata func(h *header, file []byte) error
}

var (
	formatJPEG = &format{jpeg.DecodeConfig, jpeg.Decode, (*header).readJPEG}
	formatPNG  = &format{png.DecodeConfig, png.Decode, (*header).readPNG}
	formatWebP = &format{webp.DecodeConfig, decodeWebP, (*header).readWebP}
)

// formatOf goes by the first bytes, as a browser does. A file of an unknown kind fails as a JPEG file.
func formatOf(file []byte) *format {
	switch {
	case bytes.HasPrefix(file, []byte(pngSignature)):
		return formatPNG
	case bytes.HasPrefix(file, []byte("RIFF")):
		return formatWebP
	}
	return formatJPEG
}

// metadata is all that a copy keeps besides its pixels.
type metadata struct {
	profile []byte // an ICC profile, or nil for sRGB
	credits credits
}

// header describes an original.
type header struct {
	metadata
	format        *format
	size          image.Point // before it is turned
	orientation   int         // of EXIF, from 1 to 8; 0 if the file has none
	shownWidth    int         // if EXIF makes browsers show the image at another size; before it is turned
	bytesPerPixel float64     // what the decoder needs
	isLossless    bool
	isGrey        bool
	mayHaveAlpha  bool
	hasGainMap    bool // which makes the image brighter on an HDR screen
}

// readHeader returns a Verdict if the file must stay as it is.
func readHeader(file []byte) (*header, error) {
	h := &header{format: formatOf(file)}
	config, err := h.format.decodeConfig(bytes.NewReader(file))
	switch {
	case err != nil || min(config.Width, config.Height) < 1:
		return nil, images.Damaged
	case max(config.Width, config.Height) > route.ImageSideMax:
		return nil, images.TooLarge
	case config.ColorModel == color.CMYKModel:
		return nil, images.UnusualColours
	}
	h.size = image.Pt(config.Width, config.Height)
	if err := h.format.readMetadata(h, file); err != nil {
		return nil, err
	}
	h.profile, err = profileForCopy(h.profile, h.isGrey)
	if err != nil {
		return nil, err
	}
	return h, nil
}

// scaled returns the size, before turning, at which the upright image is at most width wide and height high. A bound
// of 0 is none.
func (h *header) scaled(width, height int) image.Point {
	if turns[h.orientation].transposes {
		width, height = height, width
	}
	to, from := 1, 1 // the scale, as a fraction
	if width > 0 && width < h.size.X {
		to, from = width, h.size.X
	}
	if height > 0 && height*from < h.size.Y*to {
		to, from = height, h.size.Y
	}
	scale := func(side int) int { return max(1, (side*to+from/2)/from) }
	return image.Pt(scale(h.size.X), scale(h.size.Y))
}
