package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// startNginx starts nginx on the directory root, and returns its URL. Every response has a unique
// X-Fetch header.
func startNginx(t *testing.T, root string) string {
	t.Helper()
	program, dir, port := findSystemProgram(t, "nginx"), t.TempDir(), loopbackPort(t)
	writeFile(t, filepath.Join(dir, "nginx.conf"), fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
	access_log off;
	client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
	server { listen 127.0.0.1:%s; root %q; expires 1h; add_header X-Fetch $request_id; }
}`, port, root))
	start(t, program, "-p", dir, "-c", "nginx.conf")
	awaitPort(t, port)
	return "http://127.0.0.1:" + port
}

// On a site with a password-protected folder, misses, hits and purges work on three nodes over all
// three protocols.
func TestProtectedFolderBehindNginx(t *testing.T) {
	t.Parallel()
	root := siteDir(t, "page.txt", "", "team/plan.txt", "")
	origin := startNginx(t, root)
	var nodes []*clusterNode
	for i := range 3 {
		nodes = append(nodes, &clusterNode{node: newNode(t), name: fmt.Sprint("n", i), listen: freeAddress(t), client: http.DefaultClient})
	}
	configureCluster(t, nodes, origin)
	for _, n := range nodes {
		n.editConfig(t, "https: []", n.expandPlaceholders(`https: ["{https}"]`), "preset: local", "preset: wan\n  site: fra\n  share_timeout: 20s",
			"origin: o}", "origin: o, routes: [{path: /team/*, access: {users: "+comboUsersYAML()+"}}]}")
		n.start(t)
	}
	awaitCluster(t, nodes)
	get := func(c *client, target, password string) fullResponse {
		req := c.request(t, "GET", target, nil)
		if req.Host = "a.test"; password != "" {
			req.SetBasicAuth("member", password)
		}
		return c.do(t, req)
	}
	ownHit := regexp.MustCompile(`; hit[^,]*$`) // the last Cache-Status entry is from the node that the client connected to
	isHit := func(a fullResponse) bool { return ownHit.MatchString(strings.Join(a.Header["Cache-Status"], ",")) }

	for _, protocol := range protocols {
		var clients []*client
		for _, n := range nodes {
			clients = append(clients, newClient(t, n.node, protocol))
		}
		for path, password := range map[string]string{"/page.txt": "", "/team/plan.txt": comboSecret} {
			for first, n := range nodes { // each node takes a turn to purge and to get the first request
				content := fmt.Sprint("content of ", path, " for ", protocol, " and ", n.name)
				writeFile(t, filepath.Join(root, path), content)
				if receipt, complete := n.purgeAndWait(t, purgeBodyFor(path), "30s"); !complete {
					t.Fatalf("incomplete purge: %+v", receipt)
				}
				for i := range clients {
					c := clients[(first+i)%len(clients)]
					fetched := get(c, path, password)
					if fetched.body != content || i == 0 && isHit(fetched) {
						t.Fatalf("after the purge: %s %v %q, want a miss with %q", fetched.Status, fetched.Header, fetched.body, content)
					}
					var hit fullResponse
					eventually(t, "a hit with the "+content, func() bool { hit = get(c, path, password); return isHit(hit) })
					if hit.body != content || get(c, path, password).Header.Get("X-Fetch") != hit.Header.Get("X-Fetch") {
						t.Errorf("hit: %s %q, want %q and no more requests to nginx", hit.Status, hit.body, content)
					}
				}
			}
		}
		for _, c := range clients {
			for _, password := range []string{"", "wrong"} {
				if a := get(c, "/team/plan.txt", password); a.StatusCode != http.StatusUnauthorized {
					t.Errorf("%s with password %q: %s, want 401", protocol, password, a.Status)
				}
			}
			for _, spell := range pathSpellings {
				target := spell("/team/plan.txt")
				if strings.HasPrefix(target, "//") { // the client cannot send this with another Host
					continue
				}
				if a := get(c, target, ""); a.StatusCode/100 != 4 || strings.Contains(a.body, "content of") {
					t.Errorf("%s %s without a password: %s %q", protocol, target, a.Status, a.body)
				}
			}
		}
	}
}
