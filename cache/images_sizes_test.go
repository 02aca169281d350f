package cache

// Which sizes and types get a copy, and what a preload makes.

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"edgecdn/cache/images"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestOriginsCropKeepsItsWidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newImageFixture(t, hostWithImages(usualImages), false)
		queries := []string{"w=300&h=300", "width=300&%68eight=2", "fit=crop&w=300", "w=300&s=5ac7", "w=300&dpr=2"}
		for _, query := range queries {
			b.want("v1", "/a.jpg?"+query, acceptsWebP)
			if got := b.origin.lastRequest.RequestURI; !strings.Contains(got, "=300") {
				t.Errorf("%s: the origin was asked for %v, want the width too", query, got)
			}
			b.want("v1", "/a.jpg?"+query, acceptsWebP)
			b.want("img-webp-0-q80 of v1", "/a.jpg?"+query, acceptsWebP)
			b.wantExplained("the origin gets the width", "/a.jpg?"+query)
		}
		b.want("v1", "/a.jpg?ver=6.1&w=300", acceptsWebP)
		b.want("img-webp-320-q80 of v1", "/a.jpg?ver=6.1&w=300", acceptsWebP)
	})
}

func TestExplainSaysWhyAWidthIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const why = "the width is ignored, because the path does not end in .jpg"
		b := newImageFixture(t, hostWithImages(usualImages), false)
		b.wantExplained(why, "/uploads/7?w=300")
		b.want("v1", "/uploads/7?w=300", acceptsWebP)
		b.wantExplained(why, "/uploads/7?w=300")
		b.want("v1", "/uploads/7.jpg?w=300", acceptsWebP)
		b.wantExplained("WebP, 320 wide", "/uploads/7.jpg?w=300")
	})
}

func TestHeightIsASecondBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings := *usualImages
		settings.Height = true
		b := newImageFixture(t, hostWithImages(&settings), false)
		sizes := map[string]string{"h=300": "0x320", "width=600&height=9999": "640x1920", "w=1&h=x": "320"}
		for query, size := range sizes {
			b.want("v1", "/a.jpg?"+query, acceptsWebP)
			b.want("img-webp-"+size+"-q80 of v1", "/a.jpg?"+query, acceptsWebP)
		}
		if got := b.origin.lastRequest.RequestURI; got != "/a.jpg" {
			t.Errorf("the origin was asked for %s, want no size", got)
		}
		b.wantCounts(1, 3)
		b.wantExplained("WebP, 640 wide, 1920 high: 27B", "/a.jpg?w=640&h=1920")
		b.step("purge url /a.jpg?h=1")
		b.want("v1", "/a.jpg?h=300", acceptsWebP)

		const crop = "/a.jpg?w=1&h=1&fit=crop"
		b.want("v1", crop, acceptsWebP)
		if got := b.origin.lastRequest.RequestURI; got != crop {
			t.Errorf("the origin was asked for %s, want %s", got, crop)
		}
	})
}

func TestLargestWidthIsOnlyForPages(t *testing.T) {
	for want, settings := range map[string]*route.Images{
		"img-webp-1000-q80 of v1": {Formats: []string{"webp"}, Widths: []int{320}, WidthMax: 1000},
		"img-same-1000-q80 of v1": {WidthMax: 1000},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newImageFixture(t, hostWithImages(settings), false)
			b.want("v1", "/photos/7", acceptsWebP)
			b.wantHeaders(b.want(want, "/photos/7", acceptsWebP), "Vary", "Accept")
			for range 3 {
				b.want("v1", "/photos/7")
				b.want("v1", "/photos/7", message.Field{"accept", "text/html,image/webp"})
			}
			b.wantCounts(1, 1)
		})
	}
}

func TestWebPOriginalsGetOnlyWidths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newImageFixture(t, hostWithImages(usualImages), false)
		b.offer("v1", "Content-Type", "image/webp")
		for range 3 {
			b.want("v1", "/a.webp", acceptsWebP)
		}
		b.wantCounts(1, 0)
		b.want("v1", "/a.webp?w=300", acceptsWebP)
		b.wantHeaders(b.want("img-same-320-q80 of v1", "/a.webp?w=300", acceptsWebP), "Content-Type", "image/webp")
		b.want("img-same-320-q80 of v1", "/a.webp?w=300")
		b.wantCounts(1, 1)

		b = newImageFixture(t, hostWithImages(&route.Images{Formats: []string{"webp"}}), false)
		b.offer("v1", "Content-Type", "image/webp")
		b.wantHeaders(b.want("v1", "/a.webp", acceptsWebP), "Vary", "")
		b.wantExplained("it is WebP already", "/a.webp")
	})
}

func TestSloppyTypesAreConverted(t *testing.T) {
	for _, c := range []struct{ path, contentType, want, explained string }{
		{"/a", "image/jpg", "img-webp-0-q80 of v1", "WebP: 20B"},
		{"/a", "Image/PJPEG; x=y", "img-webp-0-q80 of v1", "WebP: 20B"},
		{"/a.JPG", "binary/octet-stream", "img-webp-0-q80 of v1", "WebP: 20B"},
		{"/a.png", "application/octet-stream", "img-webp-0-q80 of v1", "WebP: 20B"},
		{"/a.zip", "application/octet-stream", "v1", ""},
		{"/a.jpg", "text/html", "v1", `its Content-Type is "text/html"`},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newImageFixture(t, hostWithImages(usualImages), false)
			b.offer("v1", "Content-Type", c.contentType, "X-Goog-Hash", "md5=original")
			b.send(c.path, acceptsWebP)
			b.send(c.path, acceptsWebP)
			w := b.want(c.want, c.path, acceptsWebP)
			if c.want != "v1" {
				b.wantHeaders(w, "Content-Type", "image/webp", "X-Goog-Hash", "")
			}
			b.wantExplained(c.explained, c.path)
		})
	}
}

// A service worker stores what a script has fetched, and later looks it up for the request of a page.
func TestScriptsGetImagesWithoutVary(t *testing.T) {
	fromScript := message.Field{"sec-fetch-dest", "empty"}
	for _, rules := range []route.Fields{{}, {Remove: []string{"Vary"}}} {
		synctest.Test(t, func(t *testing.T) {
			host := hostWithImages(usualImages)
			host.Response = rules
			b := newImageFixture(t, host, false)
			for range 2 {
				b.wantHeaders(b.want("v1", "/a.jpg", fromScript), "Vary", "")
			}
			hit, _ := b.cache.Lookup(b.request("GET", "/a.jpg", fromScript))
			if hit.IsAsStored(hit.resp) {
				t.Error("a hit would send the stored header, which has Vary")
			}
			hit.Release()
			b.send("/a.jpg?w=320", fromScript)
			b.wantHeaders(b.want("img-same-320-q80 of v1", "/a.jpg?w=320", fromScript), "Vary", "")
			b.wantHeaders(b.want("v1", "/a.jpg", fromScript, acceptsWebP), "Vary", "Accept")
			b.wantHeaders(b.want("img-webp-0-q80 of v1", "/a.jpg", fromScript, acceptsWebP), "Vary", "Accept")
			b.wantHeaders(b.want("v1", "/a.jpg", message.Field{"sec-fetch-dest", "document"}), "Vary", "Accept")
		})
	}
}

func (b imageFixture) wantPreloaded(target string, want ImageCopies) {
	b.t.Helper()
	got := b.cache.Preload(b.t.Context(), b.request("GET", target, message.Field{"accept", "*/*"}), func(int64) {})
	if got.Failure != "" || got.ImageCopies != want {
		b.t.Errorf("%s: got %+v, want %+v", target, got, want)
	}
}

func TestPreloadMakesEveryWidth(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b := newImageFixture(t, hostWithImages(usualImages), disk)
		b.wantPreloaded("/a.jpg?w=300", ImageCopies{Stored: 4})
		b.wantCounts(1, 4)
		b.wantPreloaded("/a.jpg", ImageCopies{Stored: 5})
		for _, width := range []int{0, 320, 640, 1080, 1920} {
			b.want(fmt.Sprintf("img-webp-%d-q80 of v1", width), fmt.Sprint("/a.jpg?w=", width), acceptsWebP)
		}
		b.wantCounts(1, 5)
		b.wantPreloaded("/takes-no-width", ImageCopies{Stored: 1})
		b.err = images.Animated
		b.wantPreloaded("/b.png", ImageCopies{})
		b.err = errors.New("killed")
		b.wantPreloaded("/c.png", ImageCopies{Missing: 5})
	})
}
