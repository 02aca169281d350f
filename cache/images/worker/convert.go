package worker

// convert.go decodes an image, shrinks and turns it, and encodes the copy.

import (
	"bytes"
	"image"
	"image/jpeg"
	"image/png"
	"runtime/debug"

	"github.com/gen2brain/webp"

	"edgecdn/cache/images"
)

const (
	// A copy must save 1/minSavingDivisor of the original's bytes.
	minSavingDivisor = 10
	// sharpQualityMin is for a lossless file that is shrunk. Such files often have text and sharp edges.
	sharpQualityMin = 90
	// These keep the decoder and the encoder within images.CPUMax.
	originalPixelsMax, copyPixelsMax = 120_000_000, 14_000_000
	// A drawing is tried at its full size too, if that is at most wholeFactorMax times as wide as the shrunk copy.
	wholeFactorMax = 4
)

// conversion is a job with the header of its original.
type conversion struct {
	*header
	job images.Request
}

// convert returns the copy that job asks for.
func convert(job images.Request, source []byte) ([]byte, error) {
	h, err := readHeader(source)
	if err != nil {
		return nil, err
	}
	c := conversion{h, job}
	size := h.scaled(int(job.Width), int(job.Height))
	if err := c.check(size); err != nil {
		return nil, err
	}
	m, err := h.format.decode(bytes.NewReader(source))
	if err != nil || m.Bounds() != (image.Rectangle{Max: h.size}) {
		return nil, images.Damaged
	}
	file, err := c.smallestCopy(m, size)
	if err != nil {
		return nil, err
	}
	if len(file) > len(source)-len(source)/minSavingDivisor {
		return nil, images.NoGain
	}
	return file, nil
}

func (c conversion) makesWebP() bool { return c.job.WebP || c.format == formatWebP }

// check returns why no copy of this size can be made, as far as the header tells.
func (c conversion) check(size image.Point) error {
	isWhole := size == c.size
	switch need := c.memoryFor(size); {
	case isWhole && (!c.job.WebP || c.format == formatWebP):
		return images.NoGain
	case isWhole && c.hasGainMap:
		return images.GainMap
	case c.shownWidth > 0 && (isWhole || size.X > c.shownWidth):
		return images.OwnDensity
	case need > images.MemoryMax || c.size.X*c.size.Y > originalPixelsMax || size.X*size.Y > copyPixelsMax:
		return images.TooLarge
	case need > c.job.Memory:
		return images.ErrLowMemory
	}
	return nil
}

// memoryFor estimates the bytes for a copy of this size.
func (c conversion) memoryFor(size image.Point) int64 {
	perPixel := 14
	if c.makesWebP() && (c.mayHaveAlpha || (c.isLossless && size == c.size)) {
		perPixel = 84 // the lossless coder, which also codes alpha
	}
	if c.orientation > upright {
		perPixel += 4
	}
	decoded := int64(float64(c.size.X*c.size.Y) * c.bytesPerPixel)
	return images.MemoryBase + c.job.Size + decoded + int64(size.X*size.Y*perPixel)
}

// smallestCopy returns the copy of m at this size, or a lossless one at the full size if that has fewer bytes.
// Shrinking blurs the edges of a drawing or screenshot, which can make its file much larger.
func (c conversion) smallestCopy(m image.Image, size image.Point) ([]byte, error) {
	isSlightlyShrunk := size != c.size && c.size.X <= wholeFactorMax*size.X
	if !c.isLossless || !isSlightlyShrunk || c.check(c.size) != nil || !isDrawing(m) {
		return c.copyAt(m, size)
	}
	shrunk, err := c.copyAt(m, size)
	if err != nil {
		return nil, err
	}
	whole, err := c.copyAt(m, c.size)
	if err != nil || len(whole) < len(shrunk) {
		return whole, err
	}
	return shrunk, nil
}

// copyAt returns the file of m at this size, with the metadata that a copy keeps.
func (c conversion) copyAt(m image.Image, size image.Point) ([]byte, error) {
	pixels := turn(resized(m, size), c.orientation)
	var out bytes.Buffer
	switch {
	case c.makesWebP():
		return c.encodeWebP(pixels, size == c.size)
	case c.format == formatPNG:
		if err := png.Encode(&out, pixels); err != nil {
			return nil, err
		}
		return c.addToPNG(out.Bytes()), nil
	}
	opaque := (*image.RGBA)(pixels) // the encoder is fast only with this type
	if err := jpeg.Encode(&out, opaque, &jpeg.Options{Quality: int(c.job.Quality)}); err != nil {
		return nil, err
	}
	return c.addToJPEG(out.Bytes()), nil
}

func resized(m image.Image, size image.Point) *image.NRGBA {
	if size != m.Bounds().Size() {
		return shrink(m, size)
	}
	pixels, ok := m.(*image.NRGBA)
	if !ok {
		pixels = image.NewNRGBA(m.Bounds())
		copyRows(pixels, m, 0)
	}
	return pixels
}

func (c conversion) encodeWebP(pixels *image.NRGBA, isWhole bool) ([]byte, error) {
	size, opaque := pixels.Rect.Size(), pixels.Opaque()
	var m image.Image
	options := webp.Options{Quality: int(c.job.Quality), Method: 4}
	switch {
	case c.isLossless && isWhole:
		m = pixels
		// Here, Quality is effort. Exact keeps the colours of invisible pixels, which WebGL reads.
		options = webp.Options{Lossless: true, Exact: true, Quality: 50, Method: 1}
	case c.isLossless:
		m = planes(pixels)
		options.Quality = max(options.Quality, sharpQualityMin)
	default:
		halved := planes(pixels)
		if isWhole && coloursFade(pixels, halved) {
			return nil, images.FineColours
		}
		m = halved
	}
	debug.FreeOSMemory() // the decoded image
	var out bytes.Buffer
	if err := webp.Encode(&out, m, options); err != nil {
		return nil, err
	}
	return c.addToWebP(out.Bytes(), size, opaque), nil
}
