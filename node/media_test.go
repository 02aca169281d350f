package node

import "testing"

func TestContentTypesOfSpecialFiles(t *testing.T) {
	s := startRuleSite(t, "origins: {d: {directory: DIR/d}}\nhosts: [{names: [a.test], origin: d}]",
		"d/.well-known/apple-app-site-association", "d/a.usdz", "d/a.svgz=\x1f\x8b", "d/plain.svgz")
	s.expect("a.test", "GET /.well-known/apple-app-site-association > 200 | Content-Type: application/json",
		"GET /a.usdz > 200 | Content-Type: model/vnd.usdz+zip",
		"GET /a.svgz | Accept-Encoding: gzip > 200 | Content-Type: image/svg+xml | Content-Encoding: gzip",
		"GET /plain.svgz | Accept-Encoding: gzip > 200 | !Content-Encoding")
}
