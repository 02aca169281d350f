package e2e

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"go.yaml.in/yaml/v4"
)

const previewToken = "edge_the-token-of-the-preview-job-0123456789abcdef"

// startPreviewCDN starts two nodes with the guide's host entry, followed by more.
func startPreviewCDN(t *testing.T, more string) (a, b *member) {
	c := &siteCDN{baseConfig: strings.Replace(publishedConfig, `"{admin}"`, fmt.Sprintf(
		`"{admin}", tokens: [{name: ci, sha256: "%x", scopes: ["publish:previews"], hosts: ["*.example.com"]}, {name: ops, sha256: "%x", scopes: [publish, read]}]`,
		sha256.Sum256([]byte(previewToken)), sha256.Sum256([]byte(previewToken+"-ops"))), 1), hosts: yamlFromGuide(t, "previews.md", "previews: true") + more}
	a, b = c.addNode(t), c.addNode(t)
	for _, m := range c.nodes {
		noError(t, os.WriteFile(filepath.Join(m.dataDir, "admin.token"), []byte(previewToken+"-ops"), 0o600))
	}
	c.awaitMembership(t)
	return a, b
}

// wantOnHost requests a path twice, and checks that "STATUS BODY" starts with want and that only
// previews have X-Robots-Tag: noindex.
func (n *node) wantOnHost(t *testing.T, host, path, want string) {
	t.Helper()
	c := &client{Client: http.DefaultClient, baseURL: "http://" + n.http}
	for range 2 {
		req := c.request(t, "GET", path, nil)
		req.Host = host
		a := c.do(t, req)
		got, robots := fmt.Sprint(a.StatusCode, " ", a.body), strings.Join(a.Header["X-Robots-Tag"], ",")
		if !strings.HasPrefix(got, want) || (robots == "noindex") != strings.Contains(host, ".preview.") {
			t.Errorf("%s%s: %.80q with X-Robots-Tag %q, want %q", host, path, got, robots, want)
		}
	}
}

func TestPreviewsAsDocumented(t *testing.T) {
	t.Parallel()
	var fetches atomic.Int64
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		fmt.Fprint(w, fetches.Add(1))
	}))
	defer api.Close()
	a, b := startPreviewCDN(t, `    cache: {key: {host: false}, share: false}
    routes: [{path: /api, origin: api}, {path: /private.html, access: {allow: [192.0.2.0/24]}}]
    rules: [{when: {path: [/index.html]}, response: {set: {X-Robots-Tag: all}}}]
origins: {api: {url: "`+api.URL+`"}}
`)
	job := func(branch string, succeeds bool, script ...string) string {
		t.Helper()
		cmd := exec.Command("sh", "-ec", strings.Join(script, "\n"))
		cmd.Dir = filepath.Dir(siteDir(t, "index.html", branch, "private.html", "secret"))
		cmd.Env = append(os.Environ(), "PATH="+binDir+":"+os.Getenv("PATH"), "EDGE_ADMIN="+a.admin, "EDGE_TOKEN="+previewToken, "CI_COMMIT_REF_SLUG="+branch)
		out, err := cmd.CombinedOutput()
		if (err == nil) != succeeds {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	var jobs map[string]struct{ Script []string }
	_, pipeline, _ := strings.Cut(readText(t, "../docs/guides/previews.md"), "```yml\n")
	pipeline, _, _ = strings.Cut(pipeline, "```")
	noError(t, yaml.Unmarshal([]byte(pipeline), &jobs))

	const www, one, two = "www.example.com", "one.preview.example.com", "two.preview.example.com"
	a.publish(t, 0, siteDir(t, "index.html", "production"))
	b.wantOnHost(t, one, "/", "404")
	wantAll(t, job("one", true, jobs["preview"].Script...), "b +applied", "expires at")
	job("two", true, jobs["preview"].Script...)
	for _, n := range []*member{a, b} {
		for host, want := range map[string]string{www: "200 production", one: "200 one", two: "200 two", "TWO.preview.example.com.:81": "200 two", "x." + one: "404"} {
			n.wantOnHost(t, host, "/", want)
			n.wantOnHost(t, host, "/index.html", want)
			n.wantOnHost(t, host, "/private.html", "403")
			n.wantOnHost(t, host, "/private", "4")
		}
	}
	for i, host := range []string{www, one, two} {
		a.wantOnHost(t, host, "/api", fmt.Sprint("200 ", i+1))
	}
	for _, args := range []string{"./dist", "--remove", "--rollback", "--forget", "--export -"} {
		wantAll(t, job("x", false, "edge publish --host WWW.example.com. "+args), "limited to previews")
	}
	wantAll(t, job("x", true, readManual(t).take(t, "previews.md", "token new")), "publish:previews")
	listed := job("x", true, readManual(t).take(t, "previews.md", "--list"))
	if wantAll(t, listed, one+" is a preview", "pr-7.preview.example.com: removed"); strings.Contains(listed, www) {
		t.Errorf("the token sees production:\n%s", listed)
	}
	job("one", true, jobs["remove-preview"].Script...)
	job("expired", true, jobs["remove-preview"].Script...)
	b.wantOnHost(t, one, "/", "404")
	b.wantOnHost(t, two, "/", "200 two")
	b.wantOnHost(t, www, "/", "200 production")
}
