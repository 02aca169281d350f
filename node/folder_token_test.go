package node

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/admin"
)

func TestRedirectsKeepTokenWithinItsFolder(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    access: {signed: {secrets: [k], signature: path, prefix: /key}}
    routes: [{path: /a/poster, access: {public: true}}]
    redirects:
      - {path: /a/secure, to: "https://{host}{target}"}
      - {path: /a/old, to: /a/new}
      - {path: /a/out, to: /b/new}
      - {path: /a/away, to: "https://b.test{target}"}`)
	const token = "/key/4000000000/1/unverified"
	s.expect("a.test",
		"GET "+token+"/a/secure?b > 308 | Location: https://a.test"+token+"/a/secure?b",
		"GET "+token+"/a/old > 308 | Location: "+token+"/a/new",
		"GET "+token+"/a/out > 308 | Location: /b/new",
		"GET "+token+"/a/away > 308 | Location: https://b.test/a/away",
		"GET "+token+"/a/new > 403", "GET "+token+"/a/poster > 200")
}

// folderToken returns a valid token for the secret "k".
func folderToken(host, folder string) string {
	mac := hmac.New(sha256.New, []byte("k"))
	fmt.Fprint(mac, "folder 4000000000 ", host, folder)
	return fmt.Sprintf("/t/4000000000/%d/%x", strings.Count(folder, "/")-1, mac.Sum(nil))
}

func TestSlashRedirectKeepsTheToken(t *testing.T) {
	s := startRuleSite(t, `
origins: {files: {directory: DIR/d}}
hosts: [{names: [a.test], origin: files, access: {signed: {secrets: [k], signature: path}}}]`, "d/a/b:c/index.html")
	for _, folder := range []string{"/", "/a/"} {
		token := folderToken("a.test", folder)
		s.expect("a.test", "GET "+token+"/a/b:c?d=/e > 301 | Location: ./b:c/?d=/e", "GET "+token+"/a/b:c/?d=/e > 200")
	}
}

func TestOperatorsMayNameAViewersLink(t *testing.T) {
	s := startRuleSite(t, `
origins: {files: {directory: DIR/d, cache_control: max-age=3600}}
admin: {listen: "127.0.0.1:0"}
hosts:
  - {names: [a.test], origin: files, purge_from: [127.0.0.1], access: {signed: {secrets: [k], signature: path}}}
  - {names: [plain.test], origin: files}`, "d/a/1.ts", "d/t/1/1/x/a/1.ts", "d/a/list.m3u8=#EXTM3U\n#EXTINF:1,\n1.ts\n#EXT-X-ENDLIST")
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	data := filepath.Join(s.dir, "data")
	api, token := newAdminClient(t, s.node, data), folderToken("a.test", "/a/")
	link, get := token+"/a/1.ts", "GET "+token+"/a/1.ts > 200"
	var shown strings.Builder
	call := func(method, path, body string, status int) string {
		t.Helper()
		var result json.RawMessage
		api.call(method, path, body, "", status, &result)
		shown.Write(result)
		return string(result)
	}
	purgeMethod := func(target, headers, status string) {
		t.Helper()
		if problem := checkExchange(t, s.admin.Addr(), "a.test", "PURGE "+target+" | Authorization: Bearer "+api.token+headers+" > "+status); problem != "" {
			t.Error(problem)
		}
	}

	s.expect("a.test", get+wantCacheStored)
	if got := call("POST", "/v1/explain", `{"url": "http://a.test/a/1.ts"}`, 200); !strings.Contains(got, "403") || !strings.Contains(got, `"copy"`) {
		t.Errorf("explanation without a token: %s, want 403 and the stored copy", got)
	}
	for _, body := range []string{`{"urls": ["https://A.test:443` + link + `"]}`, `{"prefixes": ["a.test` + token + `/a"]}`, `{"prefixes": ["a.test` + token + `/a/"]}`} {
		call("POST", "/v1/purges", body, 202)
		s.expect("a.test", get+wantCacheStored, get+wantCacheHit)
	}
	for _, body := range []string{`{"urls": ["http://a.test` + token + `/*"]}`, `{"prefixes": ["a.test` + token + `"]}`, `{"prefixes": ["a.test` + token + `/"]}`} {
		call("POST", "/v1/purges", body, 422)
	}
	purgeMethod(link, "", "400")
	purgeMethod(link, " | Purge-Scheme: http | Soft-Purge: maybe", "400")
	purgeMethod(link, " | Purge-Scheme: http", "200")
	s.expect("a.test", get+wantCacheStored, "PURGE "+link+" | Soft-Purge: maybe > 400", "PURGE "+link+" > 200")

	call("POST", "/v1/preloads", `{"urls": ["http://a.test`+token+`/a/*"]}`, 422)
	call("POST", "/v1/preloads", `{"playlists": ["http://a.test`+token+`/a/list.m3u8"]}`, 202)
	<-s.preloader.Jobs()[0].Done()
	s.expect("a.test", get+wantCacheHit)

	tail := api.send("GET", "/v1/tail?host=a.test&path="+url.QueryEscape(link), "", "")
	defer tail.Body.Close()
	if got, _ := io.ReadAll(tail.Body); !strings.Contains(string(got), `/a/1.ts"`) {
		t.Errorf("recent requests for the link: %s, want those for /a/1.ts", got)
	}

	const lookalike = "GET /t/1/1/x/a/1.ts > 200"
	s.expect("plain.test", lookalike+wantCacheStored)
	call("POST", "/v1/purges", `{"urls": ["http://plain.test/t/1/1/x/a/1.ts"]}`, 202)
	s.expect("plain.test", lookalike+wantCacheStored)

	call("GET", "/v1/purges", "", 200)
	call("GET", "/v1/preloads", "", 200)
	audit, err := os.ReadFile(filepath.Join(data, admin.AuditFile))
	if all := shown.String() + string(audit); err != nil || strings.Contains(all, path.Base(token)[:16]) {
		t.Errorf("want no signature in responses and the audit log (%v):\n%s", err, all)
	}
}

func TestOperatorsMayNameALinkWithASignedQuery(t *testing.T) {
	s := startRuleSite(t, `
origins: {files: {directory: DIR/d, cache_control: max-age=3600}}
admin: {listen: "127.0.0.1:0"}
hosts:
  - names: [a.test]
    origin: files
    purge_from: [127.0.0.1]
    routes: [{path: /a/*, access: {signed: {secrets: [k]}}}]
    rules: [{when: {path: ["*.pdf"]}, access: {signed: {secrets: [k]}}}]`, "d/a/1.ts", "d/b.pdf", "d/public")
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	data := filepath.Join(s.dir, "data")
	api := newAdminClient(t, s.node, data)
	call := func(method, path, body string, status int) string {
		t.Helper()
		var result json.RawMessage
		api.call(method, path, body, "", status, &result)
		return string(result)
	}
	for _, file := range []string{"/a/1.ts", "/b.pdf"} {
		mac := hmac.New(sha256.New, []byte("k"))
		fmt.Fprint(mac, "4000000000 a.test", file, "?v=1")
		signature := fmt.Sprintf("%x", mac.Sum(nil))
		link := file + "?expires=4000000000&v=1&sig=" + signature
		get := "GET " + link + " > 200"
		s.expect("a.test", get+wantCacheStored)
		for _, refused := range []string{file + "?v=1", file + "?expires=4000000000&v=1&sig=wrong"} {
			got := call("POST", "/v1/explain", `{"url": "http://a.test`+refused+`"}`, 200)
			if !strings.Contains(got, "403") || !strings.Contains(got, `"copy"`) {
				t.Errorf("explanation of %s: %s, want 403 and the stored copy", refused, got)
			}
		}
		call("POST", "/v1/purges", `{"urls": ["https://A.test:443`+link+`"]}`, 202)
		s.expect("a.test", get+wantCacheStored, "PURGE "+link+" > 200", get+wantCacheStored, "PURGE / | X-Url: "+link+" > 400")
		if problem := checkExchange(t, s.admin.Addr(), "a.test", "PURGE "+link+" | Authorization: Bearer "+api.token+" | Purge-Scheme: http > 200"); problem != "" {
			t.Error(problem)
		}
		call("POST", "/v1/preloads", `{"urls": ["http://a.test`+link+`"]}`, 202)
		for _, job := range s.preloader.Jobs() {
			<-job.Done()
		}
		s.expect("a.test", get+wantCacheHit)
		_ = api.send("GET", "/v1/tail?host=a.test&path="+url.QueryEscape(link), "", "").Body.Close()

		audit, err := os.ReadFile(filepath.Join(data, admin.AuditFile))
		if all := call("GET", "/v1/purges", "", 200) + call("GET", "/v1/preloads", "", 200) + string(audit); err != nil || strings.Contains(all, signature[:16]) {
			t.Errorf("want no signature in receipts and the audit log (%v):\n%s", err, all)
		}
	}

	const lookalike = "/public?expires=1&sig=2"
	s.expect("a.test", "GET "+lookalike+" > 200"+wantCacheStored)
	call("POST", "/v1/purges", `{"urls": ["http://a.test`+lookalike+`"]}`, 202)
	s.expect("a.test", "GET "+lookalike+" > 200"+wantCacheStored)
}
