package cache

import (
	"cmp"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"edgecdn/request/route"
)

func TestRedirectKeepsAnImagesWidth(t *testing.T) {
	host := hostWithImages(&route.Images{Widths: []int{320, 640}, Height: true})
	host.Routes = []route.Path{
		{Path: "/plain/*", Policy: route.Policy{Cache: route.Cache{Images: &route.Images{}}}},
		{Path: "/no-heights/*", Policy: route.Policy{Cache: route.Cache{Images: usualImages}}},
	}
	for _, c := range []struct{ query, location, want string }{
		{"w=300", "/new/a.jpg", "/new/a.jpg?w=300"},
		{"v=2&width=300&h=200", "b.png?v=2#top", "b.png?v=2&w=300&h=200#top"},
		{"w=300", "/b.jpg?w=300", ""},
		{"w=300", "/b.jpg?k=abc", ""},
		{"v=2&w=300", "/b.jpg?v=2&k=abc", ""},
		{"h=200", "http://a.test/a.jpg", "http://a.test/a.jpg?h=200"},
		{"w=300", "/b.jpg?w=640", ""},
		{"w=300", "/b.jpg?crop=1", ""},
		{"w=300", "/b.jpg?X-Amz-Signature=1", ""},
		{"w=300", "https://bucket.test/a.jpg?unknown-signature=1", ""},
		{"w=300", "/login", ""},
		{"w=300", "/plain/a.jpg", ""},
		{"w=300&h=200", "/no-heights/a.jpg", ""},
	} {
		for _, cacheControl := range []string{"max-age=600", "private"} {
			synctest.Test(t, func(t *testing.T) {
				b := newImageFixture(t, host, false)
				b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
					header := []string{"Cache-Control", cacheControl, "Location", c.location}
					return originResponse(302, strings.NewReader(""), 0, header...)(r)
				}
				for i := range 2 {
					got, want := b.send("/a.jpg?"+c.query, acceptsWebP), cmp.Or(c.want, c.location)
					if i > 0 && cacheControl == "private" { // the request is passed, so the origin sees the width
						want = c.location
					}
					b.wantHeaders(got, "Location", want)
					b.wantHeaders(b.send("/a.jpg", acceptsWebP), "Location", c.location)
				}
			})
		}
	}
}
