package e2e

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"edgecdn/origin/s3test"
)

// assetsSite is a node with the example of docs/guides/static-assets.md. Its bucket is the directory s3:assets in dir.
type assetsSite struct {
	t       *testing.T
	node    *node
	dir     string
	token   string // of CI
	fetches atomic.Int64
}

func TestStaticAssetsGuide(t *testing.T) {
	t.Parallel()
	example := regexp.MustCompile(`(?s)^.*?\norigins:`).ReplaceAllString(readText(t, "../deploy/examples/static-assets.yaml"), "origins:")
	if !strings.Contains(readText(t, "../docs/guides/static-assets.md"), "```yaml\n"+example+"```") {
		t.Error("the guide's configuration differs from deploy/examples/static-assets.yaml")
	}
	m := readManual(t)
	s := startAssetsSite(t, example, m.take(t, "static-assets.md", "edge token new"))
	s.write("edge.yaml", readText(t, "../deploy/examples/static-assets.yaml"))
	s.write("tests/static-assets.yaml", readText(t, "../deploy/examples/tests/static-assets.yaml"))
	s.run(m.take(t, "static-assets.md", "edge check"))
	s.testApp(m.take(t, "static-assets.md", "dist/assets"))
	s.testRelease(m.take(t, "static-assets.md", "v2-canary"))
	s.testUploads(m.take(t, "static-assets.md", "edge sign"))
}

func startAssetsSite(t *testing.T, example, newToken string) *assetsSite {
	s := &assetsSite{t: t, dir: t.TempDir()}
	account := s3test.Account{Key: "AKIAEXAMPLE", Secret: "a secret for this test and no other", Region: "eu-west-1"}
	bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.fetches.Add(1)
		if account.Refuses(w, r) {
			return
		}
		content, err := os.ReadFile(filepath.Join(s.dir, "s3:"+r.URL.Path[1:]))
		if err != nil {
			http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
			return
		}
		w.Header().Set("Etag", fmt.Sprintf(`"%x"`, sha256.Sum256(content)))
		w.Write(content)
	}))
	t.Cleanup(bucket.Close)
	s.write("s3.secret", account.Secret)
	s.write("links.secret", "another secret for this test and no other")
	printed := s.run(newToken)
	s.token = strings.Fields(printed)[1]
	entry := regexp.MustCompile(`(?m)^    - name: "ci"\n(      .*\n)+`).FindString(printed)
	local := strings.NewReplacer("https://assets.s3.eu-west-1.amazonaws.com", bucket.URL+"/assets", "/etc/edge", s.dir)
	operator := strings.Repeat("operator", 5)
	entry += fmt.Sprintf("    - {name: operator, sha256: %x, scopes: [read]}\n", sha256.Sum256([]byte(operator)))
	s.node = newNode(t)
	s.node.convertsImages = true
	s.node.configure(t, `
data: "{data}"
server: {http: ["{http}"], forwarded: {trust: [127.0.0.1], field: X-Forwarded-For}}
admin:
  listen: "{admin}"
  tokens:
`+entry+local.Replace(example))
	s.node.start(t)
	writeFile(t, filepath.Join(s.node.dataDir, "admin.token"), operator)
	return s
}

func (s *assetsSite) write(name, content string) {
	file := filepath.Join(s.dir, name)
	noError(s.t, os.MkdirAll(filepath.Dir(file), 0o755))
	writeFile(s.t, file, content)
}

// run runs commands of the guide as CI would, with cp in place of rclone.
func (s *assetsSite) run(commands string) string {
	s.t.Helper()
	environment := []string{"-C", s.dir, "PATH=" + binDir + ":" + os.Getenv("PATH")}
	if s.node != nil {
		environment = append(environment, "EDGE_TOKEN="+s.token, "EDGE_ADMIN="+s.node.admin)
	}
	const rclone = `rclone() { mkdir -p "$4" && cp -R "$3/." "$4"; }` + "\n"
	out, errs, code := run(s.t, "env", append(environment, "sh", "-ec", rclone+strings.ReplaceAll(commands, "https:", "http:"))...)
	if code != 0 {
		s.t.Fatalf("%s: exit code %d\n%s%s", commands, code, out, errs)
	}
	return out
}

// get returns the status, the headers that the guide explains, and the body.
func (s *assetsSite) get(link string, header ...string) string {
	resp := must(http.DefaultClient.Do(videoRequest(s.t.Context(), s.node, "GET", link, header...)))
	defer resp.Body.Close()
	return fmt.Sprintf("%d [%s] [%s] %s", resp.StatusCode, resp.Header.Get("Access-Control-Allow-Origin"),
		resp.Header.Get("Cache-Control"), must(io.ReadAll(resp.Body)))
}

func (s *assetsSite) want(link, pattern string, header ...string) {
	s.t.Helper()
	if got := s.get(link, header...); !regexp.MustCompile(pattern).MatchString(got) {
		s.t.Errorf("%s: got %.200q, want %s", link, got, pattern)
	}
}

func (s *assetsSite) testApp(deploy string) {
	const app = "http://app.example.com"
	for _, build := range []string{"1", "2", "1"} {
		noError(s.t, os.RemoveAll(filepath.Join(s.dir, "dist")))
		s.write("dist/index.html", "page "+build)
		s.write("dist/favicon.svg", "icon "+build)
		s.write("dist/assets/reports-"+build+".js", "script "+build)
		s.write("dist/assets/reports-"+build+".js.map.gz", "source")
		s.run(deploy)
		for _, page := range []string{"/", "/reports/7", "/reports/7?tab=a"} {
			s.want(app+page, `^200 .*\[no-cache\] page `+build+`$`)
		}
		s.want(app+"/favicon.svg", `^200 .*\[no-cache\] icon `+build+`$`)
		s.want(app+"/assets/reports-1.js", `^200 .*\[max-age=31536000, immutable\] script 1$`)
		s.want(app+"/assets/reports-1.js.map.gz", `^404 `)
		s.want(app+"/assets/reports-3.js", `^404 \[\*\] \[\]`)
	}
}

func (s *assetsSite) testRelease(begin string) {
	const clients = 200
	s.write("s3:assets/sdk/2.0.0/sdk.js", "old")
	s.write("s3:assets/sdk/2.1.0/sdk.js", "new")
	countNew := func() (count int) {
		s.fetches.Store(0)
		for i := range clients {
			site, client := fmt.Sprintf("https://site%d.example", i), fmt.Sprint("198.51.100.", i)
			got := s.get("http://sdk.example.com/v2/sdk.js", "Origin", site, "X-Forwarded-For", client)
			if got == "200 [*] [max-age=300] new" {
				count++
			} else if got != "200 [*] [max-age=300] old" {
				s.t.Fatalf("%s: got %q, want a version of the script", client, got)
			}
		}
		if fetches := s.fetches.Load(); fetches != 2 {
			s.t.Errorf("the bucket got %d requests, want one for each folder", fetches)
		}
		return count
	}
	finish := strings.ReplaceAll(begin, "v2-canary", "v2")
	rollBack := strings.ReplaceAll(begin+finish, "2.1.0", "2.0.0")
	for _, step := range []struct {
		commands    string
		least, most int
	}{{rollBack, 0, 0}, {begin, 1, clients / 10}, {rollBack, 0, 0}, {begin + finish, clients, clients}} {
		s.run(step.commands)
		if got := countNew(); got < step.least || got > step.most {
			s.t.Errorf("%s: %d clients got the new version, want %d to %d", step.commands, got, step.least, step.most)
		}
	}
	s.want("http://sdk.example.com/2.1.0/sdk.js", `^200 \[\*\] \[max-age=31536000, immutable\] new$`)
}

func (s *assetsSite) testUploads(preloadAndSign string) {
	s.write("s3:assets/uploads/7f3a", photo(1))
	link := regexp.MustCompile(`http://\S+sig=\S+`).FindString(s.run(preloadAndSign))
	s.want(link, `(?s)^200 \[\*\] \[private, max-age=3600\] RIFF.*WEBP`, "Accept", "image/webp,*/*", "Sec-Fetch-Dest", "image")
	s.want(strings.Replace(link, "w=640", "w=320", 1), `^403 `)
	eventually(s.t, "the wrong signature is counted", func() bool {
		return metricSum(s.t, s.node, "edge_host_client_errors_total", `host="uploads.example.com"`) == 1
	})
}
