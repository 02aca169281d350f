package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// expressApp has its own login and, like most applications, does not mark its personal responses as
// private. Its arguments are a port and the directory of the members' files.
const expressApp = `
const [port, files] = process.argv.slice(1);
const app = require("express")();
app.use(require("express-session")({secret: "test", resave: false, saveUninitialized: false}));
app.post("/login/:user", (req, res) => { req.session.user = req.params.user; res.sendStatus(204); });
app.use((req, res, next) => req.session.user ? next() : res.sendStatus(401));
app.get("/account", (req, res) => res.send("account of " + req.session.user));
app.get("/download", (req, res) => res.download(req.session.user + ".png", {root: files}));
app.get("/passport", (req, res) => res.set("X-Accel-Redirect", "/members/" + req.session.user + ".png").end());
app.listen(port, "127.0.0.1", () => console.log("listening"));
`

// expressSite is Express behind nginx, which also serves /static/ with its default headers.
type expressSite struct {
	app, nginx  *process
	url         string
	staticPaths []string // paths; each file's content is its path
}

func startExpressSite(t *testing.T) *expressSite {
	t.Helper()
	s := new(expressSite)
	files := []string{"members/alice.png", "file of alice", "members/bobby.png", "file of bobby"}
	for i := range 200 {
		path := fmt.Sprintf("/static/%d.%s", i, []string{"css", "js", "png", "woff2"}[i%4])
		s.staticPaths, files = append(s.staticPaths, path), append(files, path, path)
	}
	// Old files get a guessed TTL. The members' files have the same time and size, and so the same ETag.
	root, modified := siteDir(t, files...), time.Now().AddDate(0, -1, 0)
	for i := 0; i < len(files); i += 2 {
		if err := os.Chtimes(filepath.Join(root, files[i]), modified, modified); err != nil {
			t.Fatal(err)
		}
	}
	program, dir, port, appPort := findSystemProgram(t, "nginx"), npmProject(t, "express"), loopbackPort(t), loopbackPort(t)
	s.app = startIn(t, dir, "node", "-e", expressApp, appPort, filepath.Join(root, "members"))
	writeFile(t, filepath.Join(dir, "nginx.conf"), fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
	access_log off;
	client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
	types { text/css css; text/javascript js; image/png png; font/woff2 woff2; }
	server {
		listen 127.0.0.1:%s;
		root %q;
		location /static/ {}
		location /members/ { internal; }
		location / { proxy_pass http://127.0.0.1:%s; }
	}
}`, port, root, appPort))
	s.nginx, s.url = start(t, program, "-p", dir, "-c", "nginx.conf"), "http://127.0.0.1:"+port
	s.app.awaitOutput(t, "listening")
	awaitPort(t, port)
	return s
}

// startPackaged starts a node with deploy/edge.yaml. Only its origin, addresses and directories differ.
func startPackaged(t *testing.T, origin string) *node {
	t.Helper()
	text := readText(t, "../deploy/edge.yaml")
	for from, to := range map[string]string{
		"directory: /usr/share/edge/welcome": "url: " + origin,
		"    cache_control: max-age=60\n":    "",
		"${EDGE_DATA:-/var/lib/edge}":        "{data}",
		"/var/lib/edge/cache":                "{data}/cache",
		`":80"`:                              `"{http}"`,
		`":443"`:                             `"{https}"`,
		"127.0.0.1:8081":                     "{admin}",
	} {
		if !strings.Contains(text, from) {
			t.Fatalf("deploy/edge.yaml has no %s", from)
		}
		text = strings.Replace(text, from, to, 1)
	}
	n, _ := startConfigured(t, text)
	return n
}

// With the packaged configuration, members get only their own pages and downloads, also during an outage,
// and static files are cached although every request has cookies.
func TestExpressBehindNginx(t *testing.T) {
	full(t)
	t.Parallel()
	site := startExpressSite(t)
	n := startPackaged(t, site.url)
	c := newClient(t, n, "h2")
	cookies := map[string]string{"guest": "", "tracked guest": "_ga=1"}
	members, guests := []string{"alice", "bobby"}, []string{"guest", "tracked guest"}
	for _, member := range members {
		cookies[member], _, _ = strings.Cut(c.send(t, "POST", "/login/"+member, "").Header.Get("Set-Cookie"), ";")
	}
	get := func(visitor, path string) fullResponse {
		if cookies[visitor] == "" {
			return c.get(t, path)
		}
		return c.get(t, path, "Cookie", cookies[visitor])
	}

	personal := map[string]string{"/account": "account of ", "/download": "file of ", "/passport": "file of "}
	for range 3 {
		for path, prefix := range personal {
			for _, member := range members {
				if a := get(member, path); a.StatusCode != http.StatusOK || a.body != prefix+member {
					t.Fatalf("%s got %s: %s %v %q", member, path, a.Status, a.Header, a.body)
				}
			}
			for _, guest := range guests {
				if a := get(guest, path); a.StatusCode != http.StatusUnauthorized {
					t.Fatalf("a %s got %s: %s %v %q", guest, path, a.Status, a.Header, a.body)
				}
			}
		}
	}

	for _, visitor := range []string{"alice", "tracked guest", "bobby"} {
		for _, path := range site.staticPaths {
			if a := get(visitor, path); a.body != path {
				t.Fatalf("%s got %s: %s %q", visitor, path, a.Status, a.body)
			}
		}
	}
	wantStaticHits := func() {
		for _, path := range site.staticPaths {
			if a := get("tracked guest", path); a.body != path || !strings.Contains(a.Header.Get("Cache-Status"), "; hit") {
				t.Errorf("%s: %s %v %q, want a hit", path, a.Status, a.Header, a.body)
			}
		}
	}
	wantStaticHits()

	for _, server := range []*process{site.app, site.nginx} {
		server.kill()
		for path := range personal {
			for visitor := range cookies {
				if a := get(visitor, path); a.StatusCode < http.StatusInternalServerError {
					t.Errorf("%s got %s during an outage: %s %v %q", visitor, path, a.Status, a.Header, a.body)
				}
			}
		}
		wantStaticHits()
	}
}
