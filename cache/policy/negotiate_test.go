package policy_test

import (
	"slices"
	"testing"

	"edgecdn/cache/compress"
	"edgecdn/cache/policy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

var compressing = routeWith(route.Policy{Cache: route.Cache{Compress: route.Compress{Codings: []string{"gzip"}, Types: []string{"text/html"}}}})

const page = "content-type: text/html|"

func negotiated(text string, p *policy.Response, size int64) (*policy.Conditions, *policy.Selection) {
	c := conditions(text)
	c.Negotiate(request(compressing, text), p, size)
	return c, new(c.Select("GET", p, size))
}

func compressible(text string) *policy.Response {
	return received(compressing, 200, text).FullResponse(&message.Request{Route: compressing}, 200, -1, false)
}

func TestAnotherNodeContinuesItsSlicesOfACompressedBody(t *testing.T) {
	const text = `accept-encoding: gzip|range: bytes=5-|if-match: "1"`
	p := compressible(`content-encoding: gzip|vary: accept-encoding|etag: "1"`)
	for level, want := range map[message.Level]int{message.LevelClient: 200, message.LevelSite: 206} {
		c, r := conditions(text), request(compressing, text)
		r.PeerLevel = level
		c.Negotiate(r, p, 10)
		check(t, c.Select("GET", p, 10).Status, want, "the status at level %d", level)
	}
}

func TestWhichResponsesAreCompressed(t *testing.T) {
	least := compressing.CompressBytesMin
	for size, want := range map[int64]bool{-1: true, 0: false, least - 1: false, least: true, compress.BodyMax: true, compress.BodyMax + 1: false} {
		check(t, received(compressing, 200, page).FullResponse(&message.Request{Route: compressing}, 200, size, false).Negotiable(), want, "%d bytes with a length", size)
		c, a := negotiated("accept-encoding: gzip", compressible(page), size)
		check(t, c.WantsCopy(a), want, "%d bytes without a length", size)
	}
	for name, p := range map[string]*policy.Response{
		"an image":               compressible("content-type: image/png"),
		"an unknown coding":      compressible(page + "content-encoding: other"),
		"no-transform":           compressible(page + "cc: no-transform|cdn-cache-control: max-age=5"),
		"gzip with no-transform": compressible(page + "content-encoding: gzip|cc: no-transform"),
		"a 404":                  received(compressing, 404, page).FullResponse(&message.Request{Route: compressing}, 404, -1, false),
		"trailers":               received(compressing, 200, page).FullResponse(&message.Request{Route: compressing}, 200, -1, true),
	} {
		check(t, p.Negotiable() || p.Salt() != "", false, "%s may be recoded", name)
		c, a := negotiated("accept-encoding: gzip", p, -1)
		check(t, c.WantsCopy(a), false, "%s is compressed", name)
	}
}

func TestWhichRequestsGetAnotherCoding(t *testing.T) {
	const gzip = "accept-encoding: gzip|"
	for text, want := range map[string]struct{ compressed, decompressed bool }{
		"": {false, true}, "accept-encoding: br": {false, true}, "cc: no-transform": {},
		gzip: {true, false}, gzip + "cc: no-cache": {true, false},
		gzip + "cc: no-transform": {}, gzip + "if-match: *": {}, gzip + "range: bytes=1-": {},
		gzip + "range: bytes=1-|if-range: @-9": {true, false}, // a date does not identify the coding
	} {
		c, a := negotiated(text, compressible(page+"last-modified: @-9|date: @0"), 5000)
		check(t, c.WantsCopy(a), want.compressed, "compressed for %q", text)
		c, _ = negotiated(text, stored("content-encoding: gzip"), 5000)
		check(t, c.Decompress, want.decompressed, "decompressed for %q", text)
	}
	download := &message.Request{Target: "/a.tar.gz"}
	check(t, policy.MustDecompress(download, stored("content-encoding: gzip|content-disposition: attachment")), false, "an archive must be decompressed")
	for text, want := range map[string]bool{"": false, "content-encoding: gzip": true, "content-encoding: gzip|content-type: application/gzip": false} {
		check(t, policy.MustDecompress(request(plain, ""), stored(text)), want, "%q must be decompressed", text)
	}
}

func TestEachCodingHasItsOwnETag(t *testing.T) {
	const tag, vary = `"a"`, "|vary: Accept-Encoding"
	r, gzip := request(compressing, ""), slices.Index(route.Codings[:], "gzip")
	derived := compress.ETag(r, tag, "gzip")
	copied, streamed := func(a *policy.Selection) { a.SetCompressed(gzip, 7) }, func(a *policy.Selection) { a.SetStreamed(gzip) }
	for _, c := range []struct {
		request, response string
		change            func(*policy.Selection)
		want              string
	}{
		{"", "etag: " + tag, nil, page + "etag: " + tag + vary + "|content-length: 5000"},
		{"", "vary: a, accept-encoding", nil, page + "vary: a, accept-encoding|content-length: 5000"},
		{"", "vary: a", streamed, page + "vary: a|content-encoding: gzip" + vary},
		{"", "etag: " + tag, copied, page + "etag: " + derived + "|content-encoding: gzip" + vary + "|content-length: 7"},
		{"", "etag: " + tag, streamed, page + "etag: " + compress.StreamedETag(r, tag, "gzip") + "|content-encoding: gzip" + vary},
		{"", "content-encoding: br|etag: " + tag, (*policy.Selection).SetDecompressed, page + "etag: " + compress.ETag(r, tag, "") + vary},
		{"if-none-match: " + derived, "etag: " + tag, nil, "etag: " + derived + vary},
		{"if-none-match: *", "etag: " + tag, nil, "etag: W/" + tag + vary},
		{"if-none-match: *", "etag: W/" + tag, nil, "etag: W/" + tag + vary},
	} {
		p := compressible(page + c.response)
		_, a := negotiated("accept-encoding: gzip|"+c.request, p, 5000)
		if c.change != nil {
			c.change(a)
		}
		check(t, a.Length == a.Size, a.Status == 200, "%q %q selects the whole body", c.request, c.response)
		checkHeader(t, policy.AppendHeader(nil, r, p, a), c.want, c.request+" "+c.response)
	}
}
