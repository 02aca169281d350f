package node

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Each example in deploy/examples responds like the server whose configuration it reproduces. A
// recording has lines in the format of migrationCases, and "file NAME" for each file that was served.
// An indented line "RECORDED => EDGE # reason" gives a known difference in the response above it.
func TestExamplesMatchRecordedResponses(t *testing.T) {
	localize := strings.NewReplacer("server:\n  http: [\":80\"]", "", "http://127.0.0.1:9000", "WEB", "http://127.0.0.1:9001", "API", "/var/www", "DIR", "/etc/edge", "DIR")
	// Map the cache statuses of nginx and Varnish to edge's. Varnish also reports a pass as MISS.
	states := strings.NewReplacer("X-Varnish-Cache: HIT", "X-Cache: hit", "X-Varnish-Cache: MISS", "Cache-Status: *fwd=*",
		"X-Cache: HIT", "X-Cache: hit", "X-Cache: MISS", "X-Cache: *miss", "X-Cache: BYPASS", "X-Cache: bypass")
	for _, name := range []string{"wordpress", "drupal", "lemmy", "peertube", "package-files", "single-page-app"} {
		t.Run(name, func(t *testing.T) {
			example, err := os.ReadFile("../deploy/examples/" + name + ".yaml")
			if err != nil {
				t.Fatal(err)
			}
			files, lines := readRecording(t, "testdata/recorded/"+name+".txt")
			s := startRuleSite(t, localize.Replace(string(example)), files...)
			for _, line := range lines {
				s.expect("www.example.com", states.Replace(line))
			}
		})
	}
}

// readRecording returns a recording's files, and its requests with the responses expected from edge.
func readRecording(t *testing.T, file string) (files, lines []string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	difference := regexp.MustCompile(`^  (.+) => (.+) # .+$`)
	for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		if name, ok := strings.CutPrefix(line, "file "); ok {
			files = append(files, name)
		} else if m := difference.FindStringSubmatch(line); m != nil {
			request, response, _ := strings.Cut(lines[len(lines)-1], " > ")
			parts := strings.Split(response, " | ")
			i := slices.Index(parts, m[1])
			if i < 0 {
				t.Fatalf("%s: %q was not recorded", request, m[1])
			}
			parts[i] = m[2]
			lines[len(lines)-1] = request + " > " + strings.Join(parts, " | ")
		} else if !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return files, lines
}

func TestPackageMirrorExample(t *testing.T) {
	example, err := os.ReadFile("../deploy/examples/package-mirror.yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, site, _ := strings.Cut(string(example), "\norigins:")
	s := startRuleSite(t, "origins:"+regexp.MustCompile(`http://127.0.0.1:900\d`).ReplaceAllString(site, "WEB"))
	const (
		cookie = " | Cookie: a=1"
		month  = "*ttl=259????*"
		minute = "*ttl=??; stored"
	)
	s.expect("apt.example.com",
		`GET /debian/dists/stable/InRelease | Say: ETag: "1" > 200 | Cache-Status: *stored`,
		"GET /debian/dists/stable/InRelease > 200 | Cache-Status: *fwd=stale* | saw if-none-match: \"1\"",
		"GET /./Packages > 200",
		"GET /debian/pool/main/a_1_all.deb | Say: Content-Type: application/octet-stream"+cookie+" > 200 | unseen cookie | Cache-Status: "+month,
		"GET /debian/pool/main/a_1_all.deb > 200"+wantCacheHit)
	s.expect("apt.example.com", "GET /./b_1_all.deb > 200 | Cache-Status: "+month)
	for _, index := range []string{"/9/repodata/repomd.xml", "/9/repodata/repomd.xml.asc"} {
		s.expect("rpm.example.com", "GET "+index+` | Say: ETag: "1" > 200 | Cache-Status: *stored`,
			"GET "+index+` > 200 | saw if-none-match: "1"`)
	}
	s.expect("rpm.example.com",
		"GET /9/a-1-1.noarch.rpm"+cookie+" > 200 | Cache-Status: "+month, "GET /9/a-1-1.noarch.rpm > 200"+wantCacheHit)
	s.expect("npm.example.com",
		"GET /@acme%2fui"+cookie+" > 200 | unseen cookie | Cache-Status: "+minute, "GET /@acme%2fui > 200"+wantCacheHit,
		"GET /@acme/ui/-/ui-1.0.0.tgz"+cookie+" > 200 | Cache-Status: "+month, "GET /@acme/ui/-/ui-1.0.0.tgz"+cookie+" > 200"+wantCacheHit,
		"POST /-/npm/v1/security/advisories/bulk > 200", "PUT /@acme%2fui > 405")
	s.expect("go.example.com",
		"GET /example.com/m/@v/list > 200 | Cache-Status: "+minute, "GET /example.com/m/@v/master.info > 200 | Cache-Status: "+minute,
		"GET /example.com/m/@v/v1.0.0.zip > 200 | Cache-Status: "+month, "GET /example.com/m/@v/v1.0.0.zip > 200"+wantCacheHit)
	const maven = " | Cache-Control: no-cache, no-store | Pragma: no-cache > 200"
	const second = " | Cache-Status: *ttl=?; stored"
	s.expect("maven.example.com",
		"GET /g/a/1.0/a-1.0.jar"+maven+" | unseen cache-control | Cache-Status: "+month,
		"GET /g/a/1.0/a-1.0.jar"+maven+wantCacheHit,
		"GET /g/a/1.0/a-1.0.pom.sha1"+maven+" | Cache-Status: "+month,
		"GET /g/a/maven-metadata.xml"+maven+second,
		"GET /g/a/maven-metadata.xml.sha1"+maven+second,
		"GET /g/a/1.1-SNAPSHOT/a-1.1-SNAPSHOT.jar"+maven+second)
	s.expect("conda.example.com",
		"GET /main/noarch/repodata.json > 200 | Cache-Status: "+minute,
		"GET /main/noarch/repodata.json.zst > 200 | Cache-Status: "+minute,
		"GET /main/noarch/repodata.json.bz2 > 200 | Cache-Status: "+minute,
		"GET /main/noarch/a-1.0-0.conda > 200 | Cache-Status: "+month)
	s.expect("helm.example.com",
		"GET /index.yaml > 200 | Cache-Status: "+minute,
		"GET /charts/a-1.0.0.tgz > 200 | Cache-Status: "+month)
}
