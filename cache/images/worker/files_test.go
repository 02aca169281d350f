//go:build !race

package worker

// files_test.go converts files with the structure of those from phones, cameras, scanners and screenshot tools.

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/color"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gen2brain/webp"

	"edgecdn/cache/images"
	"edgecdn/cache/images/imagestest"
	"edgecdn/internal/picture"
)

func headerOf(t *testing.T, file []byte) *header {
	t.Helper()
	h, err := readHeader(file)
	if err != nil {
		t.Fatalf("the file that begins with %q: %v", file[:4], err)
	}
	return h
}

func wantVerdict(t *testing.T, name string, file []byte, width int64, want error) {
	t.Helper()
	if _, err := convert(jobFor(file, true, width), file); err != want {
		t.Errorf("%s, width %d: got %v, want %v", name, width, err, want)
	}
}

func webPFile(m image.Image, options webp.Options) []byte {
	var file bytes.Buffer
	_ = webp.Encode(&file, m, options) // the tests decode it
	return file.Bytes()
}

func smallPhoto() *image.NRGBA { return picture.Landscape(200, 150, 1) }

func TestLargeFilesMayBeShrunk(t *testing.T) {
	square := header{format: formatPNG, size: image.Pt(2048, 2048), bytesPerPixel: 4, isLossless: true}
	progressive := header{format: formatJPEG, size: image.Pt(4928, 3264), bytesPerPixel: 15}
	for name, c := range map[string]struct {
		header
		width, mebibytes int
		want             error
	}{
		"an opaque PNG on a small node":      {square, 1920, 100, nil},
		"a lossless copy on a small node":    {square, 0, 100, images.ErrLowMemory},
		"a lossless copy":                    {square, 0, 1024, nil},
		"a progressive photo":                {progressive, 320, 1024, nil},
		"16 megapixels at their full size":   {progressive, 0, 1024, images.TooLarge},
		"a progressive photo, little memory": {progressive, 320, 100, images.ErrLowMemory},
	} {
		job := images.Request{WebP: true, Size: 4 << 20, Memory: int64(c.mebibytes) << 20}
		if err := (conversion{&c.header, job}).check(c.scaled(c.width, 0)); err != c.want {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestCopyFitsBothBounds(t *testing.T) {
	for _, c := range []struct {
		orientation, width, height int
		want                       image.Point
	}{
		{1, 0, 30, image.Pt(40, 30)},
		{1, 100, 30, image.Pt(40, 30)},
		{1, 20, 30, image.Pt(20, 15)},
		{1, 500, 500, image.Pt(200, 150)},
		{6, 0, 40, image.Pt(30, 40)},
		{6, 15, 40, image.Pt(15, 20)},
	} {
		file := imagestest.Turned(picture.JPEG(smallPhoto()), c.orientation)
		job := jobFor(file, true, int64(c.width))
		job.Height = int64(c.height)
		converted, err := convert(job, file)
		if err != nil || headerOf(t, converted).size != c.want {
			t.Errorf("%+v: got another size, or %v", c, err)
		}
	}
}

func TestCodePointsPrecedeTheProfile(t *testing.T) {
	screenshot := imagestest.WithProfile(imagestest.PNG(smallPhoto()), imagestest.WideProfiles()["adobe"])
	for codePoints, want := range map[string][]byte{codePointsDisplayP3: displayP3Profile(), codePointsSRGB: nil} {
		file := imagestest.WithChunk(screenshot, "cICP", []byte(codePoints))
		for _, webP := range []bool{true, false} {
			if got := headerOf(t, mustConvert(t, file, webP, 100)).profile; !bytes.Equal(got, want) {
				t.Errorf("%q, WebP %t: got the profile %q, want %q", codePoints, webP, got, want)
			}
		}
	}
	const redX = "\x00\x00\x83\xdf" // as in Apple's profile
	if got := profileTag(displayP3Profile(), "rXYZ"); string(got[8:12]) != redX {
		t.Errorf("Display P3 has the red %x, want X to be %x", got, redX)
	}
}

const linearCurve = "curv\x00\x00\x00\x00\x00\x00\x00\x01\x01\x00"

func greyProfile(curve string) []byte {
	head := make([]byte, profileHeaderBytes)
	copy(head[12:], "mntrGRAYXYZ ")
	table := slices.Concat(appendNumbers(nil, 1), []byte("kTRC"), appendNumbers(nil, 144, len(curve)))
	return slices.Concat(head, table, []byte(curve))
}

func TestGreyProfileKeepsItsTones(t *testing.T) {
	scan := drawn(image.NewGray(smallPhoto().Rect), smallPhoto())
	grey := greyProfile(linearCurve)
	for _, plain := range [][]byte{picture.JPEG(scan), imagestest.PNG(scan)} {
		for _, webP := range []bool{true, false} {
			converted := mustConvert(t, imagestest.WithProfile(plain, grey), webP, 80)
			checkLooksLike(t, shrink(decoded(t, converted), image.Pt(8, 4)), shrink(scan, image.Pt(8, 4)))
			for _, channel := range []string{"rTRC", "gTRC", "bTRC"} {
				if got := profileTag(headerOf(t, converted).profile, channel); string(got) != linearCurve {
					t.Errorf("WebP %t: %s is %q, want the grey curve", webP, channel, got)
				}
			}
		}
	}
	for name, file := range map[string][]byte{
		"lightness": imagestest.WithProfile(picture.JPEG(scan),
			bytes.Replace(grey, []byte("XYZ "), []byte("Lab "), 1)),
		"no curve":      imagestest.WithProfile(picture.JPEG(scan), grey[:len(grey)-1]),
		"colour pixels": imagestest.WithProfile(picture.JPEG(smallPhoto()), grey),
	} {
		wantVerdict(t, name, file, 80, images.UnusualColours)
	}
}

func TestGainMapIsLostOnlyInAShrunkCopy(t *testing.T) {
	photo := picture.JPEG(smallPhoto())
	indexed := imagestest.WithSegment(photo, markerAPP2, []byte(picturesLabel))
	for _, name := range gainMapNames {
		file := slices.Concat(indexed, imagestest.WithSegment(photo, markerAPP1, []byte(name)))
		wantVerdict(t, name, file, 0, images.GainMap)
		wantVerdict(t, name, file, 640, images.GainMap)
		wantVerdict(t, name, file, 100, nil)
	}
	wantVerdict(t, "a camera's preview", slices.Concat(indexed, photo), 0, nil)
	wantVerdict(t, "a name without a map", imagestest.WithSegment(photo, markerAPP1, []byte(gainMapNames[0])), 0, nil)
}

func TestInvisiblePixelsKeepTheirColours(t *testing.T) {
	texture := image.NewNRGBA(image.Rect(0, 0, 128, 128))
	for i := range 128 * 128 {
		x, y := uint8(i%128), uint8(i/128)
		texture.SetNRGBA(i%128, i/128, color.NRGBA{x, y, x ^ y, 255 * (x / 32 % 2)})
	}
	file := imagestest.WithChunk(imagestest.PNG(texture), "tEXt", make([]byte, 1<<16)) // so that a copy saves bytes
	got, err := decodeWebP(bytes.NewReader(mustConvert(t, file, true, 0)))
	if err != nil || !bytes.Equal(got.(*image.NRGBA).Pix, texture.Pix) {
		t.Error("the copy has other pixels, or", err)
	}
}

func TestWidthCostsNoMoreThanTheFullSize(t *testing.T) {
	palette := color.Palette{color.NRGBA{255, 0, 0, 255}, color.NRGBA{0, 0, 255, 255}, color.Black, color.White}
	drawing := image.NewNRGBA(image.Rect(0, 0, 240, 240))
	for i := range 240 * 240 {
		tile := rand.NewPCG(uint64(i%240/12), uint64(i/240/12))
		drawing.Set(i%240, i/240, palette[tile.Uint64()%4])
	}
	file := imagestest.PNG(drawing)
	if narrow, full := mustConvert(t, file, true, 200), mustConvert(t, file, true, 0); len(narrow) > len(full) {
		t.Errorf("a width costs %d bytes, and the full size %d", len(narrow), len(full))
	}
	if got := headerOf(t, mustConvert(t, file, true, 20)).size.X; got != 20 {
		t.Errorf("an icon is %d wide, want 20", got)
	}
}

// Go's encoder halves the colours of a JPEG file itself, so this test starts with decoded pixels.
func TestColouredLinesKeepTheOriginal(t *testing.T) {
	banner := smallPhoto()
	for x := range 200 {
		banner.SetNRGBA(x, 20, color.NRGBA{255, 16, 16, 255})
	}
	c := conversion{&header{format: formatJPEG, size: banner.Rect.Size()}, jobFor(nil, true, 0)}
	if _, err := c.copyAt(banner, c.size); err != images.FineColours {
		t.Errorf("a red line: got %v, want: %v", err, images.FineColours)
	}
	if _, err := c.copyAt(banner, c.size.Div(2)); err != nil {
		t.Error("its thumbnail:", err)
	}
	if _, err := c.copyAt(smallPhoto(), c.size); err != nil {
		t.Error("a photo:", err)
	}
}

type exifField struct {
	tag, kind uint16
	value     any // a string, or numbers
}

// exifSegment returns little-endian EXIF data. Its one directory also serves as the inner one.
func exifSegment(fields ...exifField) []byte {
	order := binary.LittleEndian
	fields = append(fields, exifField{tagInnerDirectory, typeLong, uint32(tiffHeaderBytes)})
	tiff := order.AppendUint16([]byte("II\x2a\x00\x08\x00\x00\x00"), uint16(len(fields)))
	var rest []byte
	for _, f := range fields {
		count := 1
		data, _ := binary.Append(nil, order, f.value)
		if text, ok := f.value.(string); ok {
			data, count = []byte(text+"\x00"), len(text)+1
		}
		if len(data) > 4 {
			offset := tiffHeaderBytes + 2 + entryBytes*len(fields) + len(rest)
			rest = append(rest, data...)
			data = order.AppendUint32(nil, uint32(offset))
		}
		tiff, _ = binary.Append(tiff, order, []uint16{f.tag, f.kind, uint16(count), 0})
		tiff = append(tiff, append(data, 0, 0, 0)[:4]...)
	}
	return slices.Concat([]byte(exifLabel), tiff, rest)
}

func TestDensityKeepsTheOriginal(t *testing.T) {
	photoStating := func(width, height uint16) []byte {
		return imagestest.WithSegment(picture.JPEG(smallPhoto()), markerAPP1, exifSegment(
			exifField{tagXResolution, typeFraction, []uint32{144, 1}},
			exifField{tagYResolution, typeFraction, []uint32{288, 2}},
			exifField{tagResolutionUnit, typeShort, uint16(2)},
			exifField{tagPixelWidth, typeShort, width},
			exifField{tagPixelHeight, typeLong, uint32(height)}))
	}
	wantVerdict(t, "half the size", photoStating(100, 75), 0, images.OwnDensity)
	wantVerdict(t, "half the size", photoStating(100, 75), 150, images.OwnDensity)
	wantVerdict(t, "half the size", photoStating(100, 75), 100, nil)
	wantVerdict(t, "a camera's file", photoStating(200, 150), 0, nil)
	wantVerdict(t, "a file that was resized", photoStating(4000, 3000), 0, nil)
}

func photoshopResources(iptc string) []byte {
	const other = "8BIM\x03\xed\x00\x00\x00\x00\x00\x03abc\x00"
	return append(appendNumbers([]byte(photoshopLabel+other+"8BIM\x04\x04\x00\x00"), len(iptc)), iptc...)
}

const editorsXMP = `<?xpacket begin="" id="W5M0MpCehiHzreSzNTczkc9d"?><x:xmpmeta xmlns:x="adobe:ns:meta/">
<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:dc="http://purl.org/dc/elements/1.1/">
<rdf:Description xmlns:ps="http://ns.adobe.com/photoshop/1.0/" ps:Credit="Agency" ps:City="secret"/>
<rdf:Description xmlns:r="http://ns.adobe.com/xap/1.0/rights/" xmlns:mm="http://ns.adobe.com/xap/1.0/mm/">
<mm:Pantry><rdf:Description><dc:creator><rdf:Seq><rdf:li>secret</rdf:li></rdf:Seq></dc:creator></rdf:Description>
</mm:Pantry><dc:creator><rdf:Seq><rdf:li>Ann</rdf:li><rdf:li>Zoë</rdf:li></rdf:Seq></dc:creator>
<dc:rights><rdf:Alt><rdf:li xml:lang="x-default">© Ann &amp; &lt;Zoë></rdf:li></rdf:Alt></dc:rights>
<r:WebStatement>https://example.com/licence</r:WebStatement></rdf:Description></rdf:RDF></x:xmpmeta><?xpacket end="w"?>`

func TestCopiesKeepOnlyTheCredits(t *testing.T) {
	photo, drawing := picture.JPEG(smallPhoto()), imagestest.PNG(smallPhoto())
	camera := func(artist, copyright string) []byte {
		return imagestest.WithSegment(photo, markerAPP1, exifSegment(
			exifField{0x110, typeText, "a secret serial number"}, exifField{tagOrientation, typeShort, uint16(6)},
			exifField{tagArtist, typeText, artist}, exifField{tagCopyright, typeText, copyright}))
	}
	edited := credits{
		creators: []string{"Ann", "Zoë"}, rights: "© Ann & <Zoë>", credit: "Agency",
		licence: "https://example.com/licence",
	}
	const iptc = "\x1c\x02\x5a\x00\x06secret" + "\x1c\x02\x50\x00\x03Zo\xeb" + "\x1c\x02\x74\x00\x04Mine"
	for name, c := range map[string]struct {
		file []byte
		want credits
	}{
		"EXIF":          {camera("Ann", "Example Studio"), credits{artist: "Ann", copyright: "Example Studio"}},
		"unused fields": {camera("        ", ""), credits{}},
		"a long text": {camera("", strings.Repeat("c", 5000)),
			credits{copyright: strings.Repeat("c", creditBytesMax)}},
		"XMP": {imagestest.WithSegment(photo, markerAPP1, []byte(xmpLabel+editorsXMP)), edited},
		"XMP in a PNG": {imagestest.WithChunk(drawing, "iTXt",
			[]byte(xmpKeyword+"\x00\x00\x00\x00\x00"+editorsXMP)), edited},
		"a PNG's text": {imagestest.WithChunk(drawing, "tEXt", []byte("Copyright\x00\xa9 Ann")),
			credits{rights: "© Ann"}},
		"IPTC": {
			imagestest.WithSegment(photo, markerAPP13, photoshopResources(iptc)),
			credits{creators: []string{"Zoë"}, rights: "Mine"},
		},
	} {
		for _, webP := range []bool{true, false} {
			converted := mustConvert(t, c.file, webP, 60)
			h := headerOf(t, converted)
			if !reflect.DeepEqual(h.credits, c.want) || h.orientation > upright {
				t.Errorf("%s, WebP %t: got %+v, orientation %d, want %+v", name, webP, h.credits, h.orientation, c.want)
			}
			if bytes.Contains(converted, []byte("secret")) || decoded(t, converted).Bounds().Dx() != 60 {
				t.Errorf("%s, WebP %t: the copy has other metadata, or another width", name, webP)
			}
		}
	}
}

func TestWebPOriginalsAreOnlyShrunk(t *testing.T) {
	m := picture.Landscape(320, 240, 1)
	kept := metadata{profile: imagestest.WideProfiles()["p3"], credits: credits{artist: "Ann Example"}}
	for name, c := range map[string]struct {
		pixels  *image.NRGBA
		options webp.Options
	}{
		"lossy":       {m, webp.Options{Quality: 90}},
		"translucent": {translucent(), webp.Options{Quality: 90}},
		"lossless":    {translucent(), webp.Options{Lossless: true}},
	} {
		file := kept.addToWebP(webPFile(c.pixels, c.options), m.Rect.Size(), c.pixels.Opaque())
		converted := mustConvert(t, file, false, 160)
		checkLooksLike(t, decoded(t, converted), c.pixels)
		h := headerOf(t, converted)
		if h.format != formatWebP || h.size.X != 160 || !reflect.DeepEqual(h.metadata, kept) {
			t.Errorf("%s: got %+v, want a WebP file that is 160 wide, with the metadata", name, h)
		}
		wantVerdict(t, name, file, 320, images.NoGain)
		wantVerdict(t, name+", cut", file[:len(file)/2], 160, images.Damaged)
		wantVerdict(t, name+", animated", append(file, riffChunk("ANIM", make([]byte, 6))...), 160, images.Animated)
	}
}
