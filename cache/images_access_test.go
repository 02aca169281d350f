package cache

// images_access_test.go tests who may get a converted copy, if the origin decides that.

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
)

func TestMembersImageIsConvertedOnlyIfItIsShared(t *testing.T) {
	member := message.Field{"cookie", "session=a"}
	for cacheControl, want := range map[string]string{
		"public, max-age=600": "img-webp-320-q80 of v1", "private, max-age=600": "v2", "no-cache": "v2",
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newImageFixture(t, hostWithImages(usualImages), false)
			b.offer("v1", "Cache-Control", cacheControl)
			b.want("v1", "/a.jpg?w=320", acceptsWebP, member)
			b.offer("v2", "Cache-Control", cacheControl, "ETag", `"v1"`)
			b.want(want, "/a.jpg?w=320", acceptsWebP)
		})
	}
}

// Visitors with cookies get their own responses until a guest fetch has stored the image.
func TestGuestFetchMakesTheCopyForVisitorsWithCookies(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b := newImageFixture(t, hostWithImages(usualImages), disk)
		b.want("v1", "/a.jpg?w=320", acceptsWebP, message.Field{"cookie", "_ga=1"})
		b.wantCounts(1, 0)
		b.want("v1", "/a.jpg?w=320", acceptsWebP, message.Field{"cookie", "_ga=2"})
		b.want("img-webp-320-q80 of v1", "/a.jpg?w=320", acceptsWebP, message.Field{"cookie", "_ga=3"})
		b.wantCounts(3, 1)
	})
}

// An app may send its token with every request, also for public images.
func TestImageWithAWidthIsCachedDespiteALogin(t *testing.T) {
	const public, converted = "public, max-age=600", "img-webp-320-q80 of v1"
	for _, c := range []struct{ login, cacheControl, target, fetched, second string }{
		{"Bearer a", public, "/a.jpg?w=320", "/a.jpg", converted},
		{"basic YTph", public, "/a.jpg?v=1&width=320", "/a.jpg?v=1", converted},
		{"Bearer a", "max-age=600", "/a.jpg?w=320", "/a.jpg", "v2"},
		{"Bearer a", "private, max-age=600", "/a.jpg?w=320", "/a.jpg", "v2"},
		{"Bearer a", public, "/a.jpg?w=320&token=a", "/a.jpg?w=320&token=a", "v2"},
		{`Digest uri="/a.jpg?w=320"`, public, "/a.jpg?w=320", "/a.jpg?w=320", "v2"},
	} {
		synctest.Test(t, func(t *testing.T) {
			host := hostWithImages(usualImages)
			host.Cache.Key.Query.Allow = &[]string{"v"}
			b := newImageFixture(t, host, false)
			b.offer("v1", "Cache-Control", c.cacheControl)
			b.want("v1", c.target, acceptsWebP, message.Field{"authorization", c.login})
			sent := b.origin.lastRequest
			if b.origin.requests != 1 || sent.RequestURI != c.fetched || sent.Header.Get("Authorization") != c.login {
				t.Errorf("%+v: %d fetches, the last of %s with %v", c, b.origin.requests, sent.RequestURI, sent.Header)
			}
			b.offer("v2", "Cache-Control", c.cacheControl)
			b.want(c.second, c.target, acceptsWebP, message.Field{"authorization", "Bearer b"})
		})
	}
}

func TestImageCopyIsWithdrawnWithItsOriginal(t *testing.T) {
	for _, status := range []int{403, 404} {
		withAndWithoutDisk(t, func(t *testing.T, disk bool) {
			b := newImageFixture(t, hostWithImages(usualImages), disk)
			b.offer("v1", "Cache-Control", "max-age=60, stale-if-error=600")
			b.send("/a.jpg?w=320", acceptsWebP)
			b.want("img-webp-320-q80 of v1", "/a.jpg?w=320", acceptsWebP)
			time.Sleep(61 * time.Second)
			for _, status := range []int{status, 500} {
				b.origin.handlers[""] = originResponse(status, strings.NewReader(""), 0, "Cache-Control", "no-store")
				if w := b.send("/a.jpg?w=320", acceptsWebP); w.status != status {
					t.Errorf("got %d %.40q, want the origin's %d", w.status, &w.body, status)
				}
			}
		})
	}
}
