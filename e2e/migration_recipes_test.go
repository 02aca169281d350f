package e2e

// The recipes of docs/guides/migrating.md.

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/internal/testlevel"
)

const recipeNode = `data: "{data}"
admin: {listen: "{admin}"}
server: {http: ["{http}"], https: ["{https}"], forwarded: {trust: [127.0.0.1]}, access_log: {format: "off"}}
`

// startRecipeApplication answers every request with a public page.
func startRecipeApplication(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=3600")
		io.WriteString(w, "the page")
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func awaitRecipeHit(t *testing.T, c *client, target string, status int, fields ...string) {
	t.Helper()
	eventually(t, fmt.Sprint("a hit with ", status, " for ", target), func() bool {
		got := c.get(t, target, fields...)
		if got.StatusCode != status {
			t.Fatalf("%s: status %d, want %d", target, got.StatusCode, status)
		}
		return strings.Contains(got.Header.Get("Cache-Status"), "; hit")
	})
}

func TestFunctionAsAServer(t *testing.T) {
	t.Parallel()
	glue := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/may":
			w.Header().Set("Cache-Control", "max-age=3600")
			http.Redirect(w, r, "/v2", http.StatusFound)
		case r.Header.Get("Cookie") != "editor=1":
			http.Redirect(w, r, "/login", http.StatusFound)
		}
	}))
	t.Cleanup(glue.Close)
	hosts := strings.Replace(yamlFromGuide(t, "migrating.md", "origin: glue"), "learn.example.com", `"*"`, 1)
	origins := fmt.Sprintf("origins: {glue: {url: %q}, web: {url: %q}}\n", glue.URL, startRecipeApplication(t))
	n, _ := startConfigured(t, recipeNode+origins+hosts)
	c := newClient(t, n, "h1")

	awaitRecipeHit(t, c, "/latest", http.StatusFound)
	edge(t, "purge", "--data", n.dataDir, c.baseURL+"/latest")
	c.get(t, "/latest").want(t, http.StatusFound, ".*fwd=.*")

	awaitRecipeHit(t, c, "/drafts/a", http.StatusOK, "Cookie", "editor=1")
	if got := c.get(t, "/drafts/a"); got.StatusCode != http.StatusFound || got.Header.Get("Location") != "/login" {
		t.Errorf("a guest gets %s for a stored draft, want the redirect to /login", got.Status)
	}
}

// startWAF runs the guide's nginx server before an application, and returns its URL and the file of its log.
func startWAF(t *testing.T, application string) (url, log string) {
	const module = "/usr/lib/nginx/modules/ngx_http_modsecurity_module.so"
	for _, path := range []string{module, "/usr/share/modsecurity-crs/rules"} {
		if _, err := os.Stat(path); err != nil {
			t.Skipf("SKIPPED: %v", err)
		}
	}
	program, dir, port := findSystemProgram(t, "nginx"), t.TempDir(), loopbackPort(t)
	_, server, _ := strings.Cut(readText(t, "../docs/guides/migrating.md"), "```nginx\n")
	server, _, _ = strings.Cut(server, "```")
	server = strings.NewReplacer(":9100", ":"+port, "http://127.0.0.1:9000", application, "/var/log/nginx", dir).Replace(server)
	// The package's own file opens its audit log as it is read.
	settings := filepath.Join(dir, "modsecurity.conf")
	local := strings.NewReplacer("/var/log/nginx", dir, "unicode.mapping", "/etc/nginx/unicode.mapping")
	writeFile(t, settings, local.Replace(readText(t, "/etc/nginx/modsecurity.conf")))
	writeFile(t, filepath.Join(dir, "nginx.conf"), `load_module /usr/lib/nginx/modules/ndk_http_module.so;
load_module `+module+`;
daemon off; master_process off; pid nginx.pid; error_log error.log;
events {}
http {
	access_log off;
	client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
`+strings.Replace(server, "/etc/nginx/modsecurity.conf", settings, 1)+"}")
	start(t, program, "-p", dir, "-c", "nginx.conf")
	awaitPort(t, port)
	return "http://127.0.0.1:" + port, filepath.Join(dir, "error.log")
}

// Only the attacker is refused, even if a rule gives 4xx a TTL.
func TestWAFBehindEdge(t *testing.T) {
	testlevel.RequireRelease(t)
	waf, log := startWAF(t, startRecipeApplication(t))
	n, _ := startConfigured(t, recipeNode+fmt.Sprintf(`origins: {web: {url: %q}}
hosts: [{names: ["*"], origin: web, cache: {freshness: [{status: [200, 4xx], lifetime: 1h}]}}]`, waf))
	c := newClient(t, n, "h1")
	attacker := []string{"X-Forwarded-For", "192.0.2.66", "User-Agent", "sqlmap/1.0"}
	refused := func(what string, got fullResponse) {
		t.Helper()
		if got.StatusCode != http.StatusForbidden {
			t.Fatalf("%s: %s, want 403", what, got.Status)
		}
	}
	const script = "q=%3Cscript%3Ealert(1)%3C/script%3E"
	refused("an attack in the query", c.get(t, "/page?"+script))
	refused("an attack in a form", c.send(t, "POST", "/page", script, "Content-Type", "application/x-www-form-urlencoded"))
	for range 200 {
		refused("an attack in a header", c.get(t, "/page", attacker...))
	}
	wantAll(t, readText(t, log), `client:? 192\.0\.2\.66`)
	awaitRecipeHit(t, c, "/page", http.StatusOK)

	edge(t, "purge", "--data", n.dataDir, "--soft", c.baseURL+"/page")
	refused("a revalidation by the attacker", c.get(t, "/page", attacker...))
	awaitRecipeHit(t, c, "/page", http.StatusOK)
}
