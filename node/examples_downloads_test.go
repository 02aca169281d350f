package node

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// startExampleSite serves the hosts of a file in deploy/examples from the test's origin.
func startExampleSite(t *testing.T, name string) *ruleSite {
	example, err := os.ReadFile("../deploy/examples/" + name + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, site, _ := strings.Cut(string(example), "\norigins:")
	return startRuleSite(t, "origins:"+regexp.MustCompile(`http://127\.0\.0\.1:\d+`).ReplaceAllString(site, "WEB"))
}

func TestUpdatesExample(t *testing.T) {
	s := startExampleSite(t, "updates")
	for _, reused := range []string{"/repo/summary", "/repo/objects/ab/cd.commitmeta", "/releases/latest.zsync"} {
		s.expect("updates.example.com",
			"GET "+reused+` | Say: ETag: "1"; Cache-Control: max-age=600 > 200 | Cache-Status: *stored`,
			"GET "+reused+` > 200 | saw if-none-match: "1"`)
	}
	for _, versioned := range []string{"/repo/objects/ab/cd.filez", "/releases/1.0/firmware.bin"} {
		s.expect("updates.example.com",
			"GET "+versioned+" | Cookie: session=1 > 200 | unseen cookie | Cache-Status: *ttl=259????*",
			"GET "+versioned+" > 200"+wantCacheHit)
	}
	s.expect("updates.example.com",
		"GET /releases/1.0/private.img | Authorization: Basic dTpw | Range: bytes=0- > 200 | saw range: bytes=0-")
}

func TestRegistryExample(t *testing.T) {
	const (
		layer    = "/v2/team/app/blobs/sha256:01"
		manifest = "/v2/team/app/manifests/latest"
		year     = ` | Say: ETag: "1"; Cache-Control: max-age=31536000`
	)
	startExampleSite(t, "registry").expect("registry.example.com",
		"GET "+layer+year+" > 200 | Cache-Status: *stored",
		"HEAD "+layer+" | Say: :status: 404 > 404", // after a garbage collection
		"GET "+manifest+year+" > 200 | Cache-Status: *fwd=bypass*")
}
