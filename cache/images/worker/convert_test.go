//go:build !race

package worker

import (
	"bytes"
	"errors"
	"image"
	"image/color"
	"image/draw"
	"image/jpeg"
	"io"
	"runtime"
	"slices"
	"testing"

	"github.com/gen2brain/webp"

	"edgecdn/cache/images"
	"edgecdn/cache/images/imagestest"
	"edgecdn/internal/picture"
)

func jobFor(file []byte, webP bool, width int64) images.Request {
	return images.Request{WebP: webP, Width: width, Quality: 80, Size: int64(len(file)), Memory: images.MemoryMax}
}

func mustConvert(t *testing.T, file []byte, webP bool, width int64) []byte {
	t.Helper()
	converted, err := convert(jobFor(file, webP, width), file)
	if err != nil {
		t.Fatalf("WebP %t, width %d: %v, want a copy", webP, width, err)
	}
	return converted
}

// decoded returns a file's pixels as a browser shows them, without regard to its metadata.
func decoded(t *testing.T, file []byte) image.Image {
	t.Helper()
	decode := formatOf(file).decode
	if formatOf(file) == formatWebP {
		decode = func(r io.Reader) (image.Image, error) { return webp.Decode(r) } // libwebp, as in browsers
	}
	m, err := decode(bytes.NewReader(file))
	if err != nil {
		t.Fatal("the copy cannot be decoded:", err)
	}
	planar, ok := m.(*image.NYCbCrA)
	if !ok {
		return m
	}
	out := image.NewNRGBA(m.Bounds()) // package image would take WebP's limited range for JPEG's full one
	for y := range out.Rect.Dy() {
		for x := range out.Rect.Dx() {
			c := planar.NYCbCrAAt(x, y)
			luma, cb, cr := 1.164*(float32(c.Y)-16), float32(c.Cb)-128, float32(c.Cr)-128
			r, g, b := rounded(luma+1.596*cr), rounded(luma-0.392*cb-0.813*cr), rounded(luma+2.017*cb)
			out.SetNRGBA(x, y, color.NRGBA{r, g, b, c.A})
		}
	}
	return out
}

// meanColour returns the mean of each premultiplied channel, from 0 to 255, in one cell of a grid of 4 by 4.
func meanColour(m image.Image, cell int) (mean [4]float64) {
	size := m.Bounds().Size().Div(4)
	for y := range size.Y {
		for x := range size.X {
			r, g, b, a := m.At(cell%4*size.X+x, cell/4*size.Y+y).RGBA()
			for i, v := range []uint32{r, g, b, a} {
				mean[i] += float64(v) / 257 / float64(size.X*size.Y)
			}
		}
	}
	return mean
}

func checkLooksLike(t *testing.T, got, want image.Image) {
	t.Helper()
	for cell := range 16 {
		g, w := meanColour(got, cell), meanColour(want, cell)
		for i := range g {
			if max(g[i]-w[i], w[i]-g[i]) > 2 {
				t.Fatalf("cell %d has the colour %.0f, want %.0f", cell, g, w)
			}
		}
	}
}

func drawn[M draw.Image](to M, from image.Image) M {
	draw.Draw(to, to.Bounds(), from, image.Point{}, draw.Src)
	return to
}

func translucent() *image.NRGBA {
	m := picture.Landscape(320, 240, 2)
	for i := 3; i < len(m.Pix); i += 4 {
		m.Pix[i] = uint8(min(i/4%320, 255))
	}
	return m
}

func TestCopiesLookLikeTheirOriginals(t *testing.T) {
	m := picture.Landscape(320, 240, 1)
	for name, file := range map[string][]byte{
		"JPEG":        picture.JPEG(m),
		"grey JPEG":   picture.JPEG(drawn(image.NewGray(m.Rect), m)),
		"padded JPEG": slices.Insert(picture.JPEG(m), 2, 0xff, 0xff),
		"PNG":         imagestest.PNG(m),
		"16 bits":     imagestest.PNG(drawn(image.NewNRGBA64(m.Rect), m)),
		"translucent": imagestest.PNG(translucent()),
		"usual gamma": imagestest.WithChunk(imagestest.PNG(m), "gAMA", []byte{0, 0, 0xb1, 0x8f}),
	} {
		t.Run(name, func(t *testing.T) {
			original, format, _ := image.Decode(bytes.NewReader(file))
			for _, c := range []struct {
				webP       bool
				width      int64
				wantFormat string
				wantSize   image.Point
			}{
				{true, 0, "webp", image.Pt(320, 240)},
				{true, 1000, "webp", image.Pt(320, 240)},
				{true, 160, "webp", image.Pt(160, 120)},
				{false, 160, format, image.Pt(160, 120)},
			} {
				converted := mustConvert(t, file, c.webP, c.width)
				_, got, _ := image.DecodeConfig(bytes.NewReader(converted))
				shown := decoded(t, converted)
				if got != c.wantFormat || shown.Bounds().Size() != c.wantSize {
					t.Fatalf("%+v: got %s of %v", c, got, shown.Bounds().Size())
				}
				checkLooksLike(t, shown, original)
			}
		})
	}
}

func TestOddSizes(t *testing.T) {
	for _, c := range []struct{ from, want image.Point }{
		{image.Pt(301, 203), image.Pt(77, 52)},
		{image.Pt(4000, 1), image.Pt(77, 1)},
		{image.Pt(78, 3001), image.Pt(77, 2963)},
		{image.Pt(300, 300), image.Pt(1, 1)},
	} {
		file := picture.JPEG(picture.Landscape(c.from.X, c.from.Y, 1))
		if got := decoded(t, mustConvert(t, file, true, int64(c.want.X))).Bounds().Size(); got != c.want {
			t.Errorf("%v became %v, want %v", c.from, got, c.want)
		}
	}
}

func TestTranslucentPaletteIsExact(t *testing.T) {
	m := image.NewPaletted(image.Rect(0, 0, 256, 2), nil)
	for i := range 256 {
		m.Palette = append(m.Palette, color.NRGBA{uint8(255 - i), 77, uint8(i * 7), uint8(i)})
		m.SetColorIndex(i, 1, uint8(i))
	}
	row := image.NewNRGBA(image.Rect(0, 0, 256, 1))
	copyRows(row, m, 1)
	for i, want := range m.Palette {
		if got := row.At(i, 0); got != want {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
}

func TestWholePNGIsLossless(t *testing.T) {
	converted := mustConvert(t, imagestest.PNG(translucent()), true, 0)
	if kind := string(converted[12:16]); kind != "VP8L" {
		t.Errorf("the first chunk is %q, want the lossless VP8L", kind)
	}
}

func TestCopiesAreUpright(t *testing.T) {
	m := picture.Landscape(320, 160, 1)
	draw.Draw(m, image.Rect(0, 0, 80, 40), image.NewUniform(color.NRGBA{255, 0, 0, 255}), image.Point{}, draw.Src)
	// The cell that shows the file's first pixels. The orientations 0 and 9 are invalid.
	for orientation, cell := range []int{0, 0, 3, 15, 12, 0, 3, 15, 12, 0} {
		want := image.Pt(80, 40)
		if orientation >= 5 && orientation <= 8 {
			want = image.Pt(80, 160)
		}
		for _, webP := range []bool{true, false} {
			converted := mustConvert(t, imagestest.Turned(picture.JPEG(m), orientation), webP, 80)
			shown := decoded(t, converted)
			if c := meanColour(shown, cell); shown.Bounds().Size() != want || c[0] < 220 || c[1] > 35 {
				t.Errorf("orientation %d: size %v and colour %.0f in cell %d, want %v and red",
					orientation, shown.Bounds().Size(), c, cell, want)
			}
			if bytes.Contains(converted, []byte("Exif")) {
				t.Errorf("orientation %d: the copy has EXIF data, so a browser would turn it again", orientation)
			}
		}
	}
}

func TestCopiesKeepTheProfile(t *testing.T) {
	m, p3 := picture.Landscape(320, 240, 1), imagestest.WideProfiles()["p3"]
	for _, plain := range [][]byte{picture.JPEG(m), imagestest.PNG(m), imagestest.PNG(translucent())} {
		file := imagestest.WithProfile(plain, p3)
		for _, width := range []int64{0, 160} {
			converted := mustConvert(t, file, true, width)
			if !bytes.Contains(converted, riffChunk("ICCP", p3)) {
				t.Errorf("width %d: the WebP copy lacks the profile", width)
			}
			checkLooksLike(t, decoded(t, converted), decoded(t, plain))
		}
		converted := mustConvert(t, file, false, 160)
		if h, err := readHeader(converted); err != nil || !bytes.Equal(h.profile, p3) {
			t.Errorf("the copy that begins with %q lacks the profile: %v", converted[:4], err)
		}
		checkLooksLike(t, decoded(t, converted), decoded(t, plain))
	}
}

func TestLargeProfileSpansSegments(t *testing.T) {
	profile := append(imagestest.WideProfiles()["p3"], make([]byte, 150_000)...)
	h, err := readHeader((&metadata{profile: profile}).addToJPEG(picture.JPEG(picture.Landscape(8, 8, 1))))
	if err != nil || !bytes.Equal(h.profile, profile) {
		t.Error("the profile was not read back:", err)
	}
}

func TestUnfitFilesStay(t *testing.T) {
	for _, f := range imagestest.UnfitFiles() {
		for _, width := range []int64{0, 100} {
			if _, err := convert(jobFor(f.File, true, width), f.File); err != f.Why {
				t.Errorf("%s, width %d: got %v, want: %v", f.Name, width, err, f.Why)
			}
		}
	}
}

func TestCopyMustSaveATenth(t *testing.T) {
	var small bytes.Buffer
	if err := jpeg.Encode(&small, picture.Landscape(320, 240, 1), &jpeg.Options{Quality: 10}); err != nil {
		t.Fatal(err)
	}
	job := jobFor(small.Bytes(), true, 0)
	job.Quality = 100
	if _, err := convert(job, small.Bytes()); err != images.NoGain {
		t.Errorf("a well-compressed JPEG: got %v, want no gain", err)
	}
	file := picture.JPEG(picture.Landscape(320, 240, 1))
	if _, err := convert(jobFor(file, false, 320), file); err != images.NoGain {
		t.Errorf("the same format and size: got %v, want no gain", err)
	}
}

func TestMemoryIsRefusedBeforeItIsUsed(t *testing.T) {
	file := imagestest.PNG(image.NewGray(image.Rect(0, 0, 1000, 1000)))
	job := jobFor(file, true, 0)
	job.Memory = 64 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := convert(job, file)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, images.ErrLowMemory) || used > 500_000 {
		t.Errorf("got %v after %d bytes, want low memory before the million pixels are decoded", err, used)
	}
}

func FuzzReadHeader(f *testing.F) {
	m, p3 := picture.Landscape(8, 8, 1), imagestest.WideProfiles()["p3"]
	f.Add(imagestest.Turned(imagestest.WithProfile(picture.JPEG(m), p3), 6))
	f.Add(imagestest.WithChunk(imagestest.WithProfile(imagestest.PNG(m), p3), "eXIf", []byte("II*\x00\x08\x00\x00\x00")))
	credited := metadata{profile: p3, credits: credits{artist: "Ann Example", rights: "none"}}
	f.Add(credited.addToPNG(imagestest.PNG(m)))
	f.Add(credited.addToWebP(webPFile(m, webp.Options{}), m.Rect.Size(), true))
	f.Add(imagestest.WithSegment(picture.JPEG(m), markerAPP13, photoshopResources("\x1c\x02\x50\x00\x03Ann")))
	f.Add(imagestest.WithProfile(picture.JPEG(image.NewGray(m.Rect)), greyProfile(linearCurve)))
	f.Fuzz(func(t *testing.T, file []byte) {
		h, err := readHeader(file)
		if _, isVerdict := errors.AsType[images.Verdict](err); isVerdict {
			return
		}
		if size := h.scaled(5, 7); err != nil || !size.Sub(image.Pt(1, 1)).In(image.Rectangle{Max: h.size}) {
			t.Errorf("%v became %v, error %v: want a verdict, or a size within the original's", h.size, size, err)
		}
	})
}
