package node

import (
	"os"
	"strings"
	"testing"
)

// startExampleWithFiles starts an example whose /var/www has the given files.
func startExampleWithFiles(t *testing.T, name string, files ...string) *ruleSite {
	example, err := os.ReadFile("../deploy/examples/" + name + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, site, _ := strings.Cut(string(example), "\norigins:")
	localize := strings.NewReplacer("http://127.0.0.1:9000", "WEB", "/var/www", "DIR")
	return startRuleSite(t, "origins:"+localize.Replace(site), files...)
}

func TestPeerTubeExampleLeavesPrivateVideosToTheApplication(t *testing.T) {
	const (
		hls     = "/static/streaming-playlists/hls"
		storage = "peertube/storage/"
		refused = " | Say: :status: 403 > 403"
	)
	s := startExampleWithFiles(t, "peertube", storage+"streaming-playlists/hls/private/1/a.m3u8=secret",
		storage+"videos/private/a.mp4=secret", storage+"streaming-playlists/hls/2/a.m3u8=public",
		storage+"client-overrides/a", "peertube/peertube-latest/client/dist/a")
	s.expect("www.example.com", "GET "+hls+"/2/a.m3u8 > 200 | saw public")
	for _, path := range []string{hls + "/private/1/a.m3u8", "/static/webseed/private/a.mp4"} {
		s.expect("www.example.com",
			"GET "+path+" | Say: Cache-Control: public, max-age=60"+wantBypass+" | saw GET "+path,
			"GET "+path+refused, "OPTIONS "+path+refused)
	}
	s.expect("www.example.com",
		"GET "+hls+"/PRIVATE/1/a.m3u8"+refused,
		"GET "+hls+"//private/1/a.m3u8"+refused,
		"GET "+hls+"/%70rivate/1/a.m3u8 > 400",
		"GET "+hls+"%2Fprivate%2F1/a.m3u8 > 400",
		"GET /static/webseed/private%2Fa.mp4 > 400",
		"GET "+hls+"/2/../private/1/a.m3u8 > 400")
}

func TestWordPressExampleRefusesPaidDownloads(t *testing.T) {
	const uploads = "/wp-content/uploads"
	paid := []string{"/woocommerce_uploads/2026/a.mp4", "/edd/2026/a.mp4", "/sites/2/edd/a.mp4"}
	files := []string{"wordpress" + uploads + "/2026/a.jpg", "wordpress" + uploads + "/edd/2026/a.jpg"}
	for _, path := range paid {
		files = append(files, "wordpress"+uploads+path)
	}
	s := startExampleWithFiles(t, "wordpress", files...)
	for _, path := range paid {
		s.expect("www.example.com", "GET "+uploads+path+" > 403")
	}
	s.expect("www.example.com", "GET "+uploads+"/2026/a.jpg > 200", "GET "+uploads+"/edd/2026/a.jpg > 200",
		"GET "+uploads+"/edd/2026/a.mp4/a.jpg > 404", "GET "+uploads+"/edd/2026/a.mp4;.jpg > 400",
		"GET "+uploads+"/EDD/2026/a.mp4 > 400", "GET "+uploads+"/woocommerce_uploads%2F2026/a.mp4 > 400")
}

func TestDrupalExampleDoesNotShareARefusal(t *testing.T) {
	startRemoteExample(t, "drupal").expect("www.example.com",
		"GET /node/1 | Say: :status: 403; Cache-Control: > 403", "GET /node/1 > 200",
		"GET /gone | Say: :status: 404; Cache-Control: > 404", "GET /gone > 404"+wantCacheHit)
}
