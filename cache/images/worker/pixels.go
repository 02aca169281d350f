package worker

// pixels.go moves pixels between the forms of the decoders and the encoder.

import (
	"bytes"
	"image"
	"image/color"
	"image/draw"
)

// upright is the EXIF orientation of an image that needs no turn.
const upright = 1

// turns says how to show each EXIF orientation: transpose first, then mirror.
var turns = [9]struct{ transposes, mirrorsX, mirrorsY bool }{
	2: {false, true, false},
	3: {false, true, true},
	4: {false, false, true},
	5: {true, false, false},
	6: {true, true, false},
	7: {true, true, true},
	8: {true, false, true},
}

// turn returns m upright.
func turn(m *image.NRGBA, orientation int) *image.NRGBA {
	if orientation <= upright {
		return m
	}
	how, size := turns[orientation], m.Rect.Size()
	if how.transposes {
		size = image.Pt(size.Y, size.X)
	}
	out := image.NewNRGBA(image.Rectangle{Max: size})
	for fromY := range m.Rect.Dy() {
		for fromX := range m.Rect.Dx() {
			x, y := fromX, fromY
			if how.transposes {
				x, y = y, x
			}
			if how.mirrorsX {
				x = size.X - 1 - x
			}
			if how.mirrorsY {
				y = size.Y - 1 - y
			}
			copy(out.Pix[out.PixOffset(x, y):][:4], m.Pix[m.PixOffset(fromX, fromY):])
		}
	}
	return out
}

// copyRows fills out with the rows of m from top on. Package draw is fast only with an RGBA destination, and rounds
// the colours of translucent pixels.
func copyRows(out *image.NRGBA, m image.Image, top int) {
	switch m := m.(type) {
	case *image.YCbCr, *image.Gray, *image.RGBA: // opaque, as the decoders return them
		draw.Draw((*image.RGBA)(out), out.Rect, m, image.Pt(0, top), draw.Src)
	case *image.NRGBA:
		copy(out.Pix, m.Pix[top*m.Stride:])
	case *image.NYCbCrA:
		draw.Draw((*image.RGBA)(out), out.Rect, &m.YCbCr, image.Pt(0, top), draw.Src)
		for y := range out.Rect.Dy() {
			for x, alpha := range m.A[(top+y)*m.AStride:][:out.Rect.Dx()] {
				out.Pix[y*out.Stride+4*x+3] = alpha
			}
		}
	case *image.Paletted:
		var palette [256][4]byte
		for i, entry := range m.Palette {
			c := color.NRGBAModel.Convert(entry).(color.NRGBA)
			palette[i] = [4]byte{c.R, c.G, c.B, c.A}
		}
		for i, index := range m.Pix[top*m.Stride:][:len(out.Pix)/4] {
			copy(out.Pix[4*i:], palette[index][:])
		}
	default:
		draw.Draw(out, out.Rect, m, image.Pt(0, top), draw.Src)
	}
}

// planes returns m in the form of lossy WebP: BT.601 with limited range, and one colour for four pixels. The encoder
// needs a third of the memory that it would for RGBA.
func planes(m *image.NRGBA) *image.NYCbCrA {
	out := image.NewNYCbCrA(m.Rect, image.YCbCrSubsampleRatio420)
	width, height := m.Rect.Dx(), m.Rect.Dy()
	for top := 0; top < height; top += 2 {
		for left := 0; left < width; left += 2 {
			var r, g, b, weights int
			for y := top; y < min(top+2, height); y++ {
				for x := left; x < min(left+2, width); x++ {
					p := m.Pix[y*m.Stride+4*x:][:4]
					red, green, blue := int(p[0]), int(p[1]), int(p[2])
					out.Y[y*width+x] = uint8((16829*red + 33039*green + 6416*blue + 33<<15) >> 16)
					out.A[y*width+x] = p[3]
					weight := int(p[3]) + 1 // an invisible pixel hardly colours its neighbours
					r, g, b = r+red*weight, g+green*weight, b+blue*weight
					weights += weight
				}
			}
			at := out.COffset(left, top)
			out.Cb[at], out.Cr[at] = chroma(r, g, b, weights)
		}
	}
	return out
}

// chroma returns Cb and Cr of a colour whose channels are multiplied by weight.
func chroma(r, g, b, weight int) (cb, cr uint8) {
	cb = uint8(((-9714*r-19070*g+28784*b)/weight + 257<<15) >> 16)
	cr = uint8(((28784*r-24103*g-4681*b)/weight + 257<<15) >> 16)
	return cb, cr
}

// coloursFade reports whether halved, the planes of m, has lost coloured text or lines. Even a sharp photograph has few
// pixels whose colour differs that much from their neighbours.
func coloursFade(m *image.NRGBA, halved *image.NYCbCrA) bool {
	const visibleError, pixelsPerFaded = 50, 200
	distance := func(a, b uint8) int { return int(max(a, b) - min(a, b)) }
	faded := 0
	for y := range m.Rect.Dy() {
		for x := range m.Rect.Dx() {
			p, at := m.Pix[y*m.Stride+4*x:][:3], y/2*halved.CStride+x/2
			cb, cr := chroma(int(p[0]), int(p[1]), int(p[2]), 1)
			if distance(cb, halved.Cb[at])+distance(cr, halved.Cr[at]) > visibleError {
				faded++
			}
		}
	}
	return faded*pixelsPerFaded > m.Rect.Dx()*m.Rect.Dy()
}

// isDrawing reports whether most pixels repeat their left neighbour, in a sample of the rows.
func isDrawing(m image.Image) bool {
	const rowStep = 7
	size := m.Bounds().Size()
	row := image.NewNRGBA(image.Rect(0, 0, size.X, 1))
	var pixels, repeated int
	for y := 0; y < size.Y; y += rowStep {
		copyRows(row, m, y)
		pixels += size.X
		for at := 4; at < len(row.Pix); at += 4 {
			if bytes.Equal(row.Pix[at-4:at], row.Pix[at:at+4]) {
				repeated++
			}
		}
	}
	return 2*repeated > pixels
}
