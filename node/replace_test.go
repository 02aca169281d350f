package node

import "testing"

func TestReplace(t *testing.T) {
	s := startRuleSite(t, `
origins: {files: {directory: DIR/d, cache_control: max-age=600}, web: {url: WEB}}
hosts:
  - names: [a.test, b.test]
    origin: files
    fallback: {statuses: [404], origins: [web]}
    replace: {texts: {"https://old": "{scheme}://{host}", "https://old/x": y, POST: sent}}
    routes: [{path: /shared.html, cache: {key: {host: false}}}]
    rules: [{when: {cookies: [raw]}, replace: {}}, {when: {cookies: [pass]}, cache: {bypass: true}}]`,
		"d/a.html=https://old/ https://old/x", "d/a.html.gz", "d/a.txt=https://old/", "d/shared.html=https://old")
	const replaced = " > 200 | saw http://a.test/ y | !ETag | !Last-Modified"
	s.expect("a.test", "GET /a.html | Range: bytes=2-16 | Accept-Encoding: gzip > 206 | saw tp://a.test/ y | !ETag | !Last-Modified",
		"GET /a.html"+replaced, "GET /a.html"+replaced+wantCacheHit,
		"GET /a.html | Range: bytes=7- > 206 | saw a.test/ y", "GET /a.html | Cookie: pass=1 | Range: bytes=2-4"+replaced,
		"HEAD /a.html | Cookie: pass=1 > 200 | !Content-Length", "GET /a.html | Cookie: raw=1 > 200 | saw https://old/ https://old/x",
		"GET /a.txt | Range: bytes=8- > 206 | saw old/", "POST /b | Say: Content-Type: text/html > 200 | saw sent /b",
		"GET /POST | Say: Content-Type: text/html > 200 | saw GET /sent", "GET /POST > 200 | saw GET /sent"+wantCacheHit)
	s.expect("b.test", "GET /a.html > 200 | saw http://b.test/ y", "GET /shared.html > 200 | saw http://a.test")
}
