package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestVideoGuide(t *testing.T) {
	t.Parallel()
	openingComment := regexp.MustCompile(`^(#.*\n)+`) // the guide says that in its text
	example := openingComment.ReplaceAllString(readText(t, "../deploy/examples/video.yaml"), "")
	if !strings.Contains(readText(t, "../docs/guides/video.md"), "```yaml\n"+example+"```") {
		t.Error("the guide's configuration differs from deploy/examples/video.yaml")
	}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/bucket/") {
			w.Header().Set("Cache-Control", "no-cache")
		}
		if strings.Contains(r.URL.Path, "early") {
			w.WriteHeader(http.StatusNotFound)
		}
		io.WriteString(w, r.RequestURI)
	}))
	defer origin.Close()
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, "a secret for this test and no other")
	example = regexp.MustCompile(`http://127[\d.:]+`).ReplaceAllString(example, origin.URL)
	example = regexp.MustCompile(`https://[^\s"]+`).ReplaceAllString(example, origin.URL+"/bucket")
	example = regexp.MustCompile(`/etc/edge/\w+\.secret`).ReplaceAllString(example, secret)
	n, _ := startConfigured(t, "data: {data}\nadmin: {listen: \"{admin}\"}\n"+strings.Replace(example, `":80"`, `"{http}"`, 1))
	command := readManual(t).take(t, "video.md", "edge sign")
	sign := func(host, folder, validity string) string {
		values := strings.NewReplacer("https://members.example.com", "http://"+host, "/cam/", folder, "/etc/edge/links.secret", secret, "4h", validity)
		link := edge(t, strings.Fields(values.Replace(command))[1:]...)
		return strings.TrimSuffix(strings.TrimSpace(link), "index.m3u8")
	}
	live, film := "http://live.example.com/cam/", sign("video.example.com", "/films/42/", "4h")
	member, otherMember := sign("members.example.com", "/cam/", "4h"), sign("members.example.com", "/cam/", "5h")
	for i, step := range []struct{ method, link, want string }{
		{"GET", live + "index.m3u8?CMCD=a", `^200 \* .*ttl=(1|0|-\d+); stored /cam/index.m3u8$`},
		{"GET", live + "index.mpd", `^200 \* .*ttl=(1|0|-\d+); stored`},
		{"GET", live + "index.m3u8?CMCD=a&_HLS_msn=7", `ttl=([2-9]|1[012]); stored /cam/index.m3u8\?_HLS_msn=7$`},
		{"GET", live + "index.m3u8?CMCD=b&_HLS_msn=7", `; hit;`},
		{"GET", live + "early.m4s", `^404 \* .*ttl=(1|0|-\d+); stored`},
		{"OPTIONS", live + "7.m4s", `^204 \*\* `},
		{"PUT", live + "7.m4s", `^405 `},
		{"GET", member + "index.m3u8?_HLS_msn=7&CMCD=a", `^200 \* .*stored /cam/index.m3u8\?_HLS_msn=7$`},
		{"GET", member + "hd/7.m4s?CMCD=a", `^200 \* .*ttl=\d\d; stored /cam/hd/7.m4s$`},
		{"GET", otherMember + "hd/7.m4s?CMCD=b", `^200 \* edge; hit;`},
		{"OPTIONS", member + "hd/7.m4s", `^204 \*\* `},
		{"GET", "http://members.example.com/cam/hd/7.m4s", `^403 `},
		{"GET", film + "1.m4s?CMCD=a", `^200 \* .*ttl=86\d{3}; stored /bucket/films/42/1.m4s$`},
		{"GET", film + "1.m4s?CMCD=b", `; hit;`},
		{"OPTIONS", film + "1.m4s", `^204 \*\* `},
		{"GET", strings.Replace(film, "/42/", "/43/", 1) + "1.m4s", `^403 `},
	} {
		page := fmt.Sprintf("https://player-%d.example.com", i) // pages on all domains share a response
		resp := must(http.DefaultClient.Do(videoRequest(t.Context(), n, step.method, step.link, "Origin", page)))
		h := resp.Header
		got := fmt.Sprintf("%d %s%s %s %s", resp.StatusCode, h.Get("Access-Control-Allow-Origin"), h.Get("Access-Control-Allow-Headers"), h.Get("Cache-Status"), must(io.ReadAll(resp.Body)))
		resp.Body.Close()
		if !regexp.MustCompile(step.want).MatchString(got) {
			t.Errorf("%s %s: got %q, want %s", step.method, step.link, got, step.want)
		}
	}
}
