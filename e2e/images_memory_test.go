package e2e

import (
	"fmt"
	"image"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"edgecdn/internal/picture"
	"edgecdn/internal/testlevel"
)

// A node with 512 MiB and a full memory cache shrinks a photo of 12 megapixels, but not to 3,000 pixels. It keeps
// serving.
func TestImagesUnderAMemoryLimit(t *testing.T) {
	full(t)
	const fileBytes, files = 512 << 10, 1024
	fitting := testlevel.Size(320, 828)
	group := newMemoryCgroup(t, 512<<20)
	large := picture.JPEG(enlarged(picture.Landscape(500, 375, 1), 8))
	filler := strings.Repeat("x", fileBytes)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		if r.URL.Path == "/large.jpg" {
			w.Header().Set("Content-Length", fmt.Sprint(len(large)))
			w.Write(large)
			return
		}
		w.Header().Set("Content-Type", "application/zip")
		w.Header().Set("Content-Length", fmt.Sprint(fileBytes))
		io.WriteString(w, filler)
	}))
	t.Cleanup(origin.Close)
	n := newNode(t)
	n.convertsImages = true
	n.startInCgroup(t, group, publishedConfig+fmt.Sprintf(`store: {disk: [{path: "{data}/cache", bytes: 64MiB}]}
origins: {web: {url: %q}}
hosts:
  - names: ["*"]
    origin: web
    cache: {images: {formats: [webp], widths: [%d, 3000]}}
`, origin.URL, fitting))
	c := newClient(t, n, "h1")
	wantFile := func(number int) {
		if got := c.get(t, fmt.Sprint("/", number)); got.body != filler {
			t.Fatalf("file %d: %s with %d bytes, want all %d", number, got.Status, len(got.body), fileBytes)
		}
	}
	for number := range files {
		wantFile(number)
	}

	c.awaitWebP(t, fmt.Sprint("/large.jpg?w=", fitting))
	const tooWide = "/large.jpg?w=3000"
	explained := n.runScript(t, 0, fmt.Sprintf("edge preload '%s' && edge explain '%[1]s'", c.baseURL+tooWide))
	wantAll(t, explained, "3000 wide: .*memory is low")
	if got := c.get(t, tooWide, "Accept", acceptsWebP); got.body != string(large) {
		t.Errorf("%s: got %s with %.12q, want the original", tooWide, got.Status, got.body)
	}
	for number := range 16 {
		wantFile(number)
	}
}

// enlarged repeats each pixel of m factor times in both directions.
func enlarged(m *image.NRGBA, factor int) *image.NRGBA {
	large := image.NewNRGBA(image.Rect(0, 0, m.Rect.Dx()*factor, m.Rect.Dy()*factor))
	for y := range large.Rect.Dy() {
		for x := range large.Rect.Dx() {
			large.SetNRGBA(x, y, m.NRGBAAt(x/factor, y/factor))
		}
	}
	return large
}
