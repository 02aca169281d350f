package route

import "testing"

func TestDefaultCompressionTypes(t *testing.T) {
	r := routeOf(t, Host{Origin: "web"})
	for contentType, want := range map[string]bool{
		"application/graphql-response+json; charset=utf-8": true, "application/GEO+JSON": true, "application/dash+xml": true,
		"application/x-mpegURL": true, "model/gltf+json": true, "image/vnd.microsoft.icon": true, "text/css": true,
		"application/x-ndjson": true, "font/collection": true, "model/stl": true, "font/woff2": false, "model/vnd.usdz+zip": false,
		"application/epub+zip": false, "application/+json": false, "image/png": false, "text/": false, "": false,
		"application/grpc+json": false, "application/grpc-web+json": false, "application/connect+json": false,
	} {
		if r.Compressible(contentType) != want {
			t.Errorf("%q: want %v", contentType, want)
		}
	}
}
