package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

const (
	aliceUsers          = `users: {alice: "$2y$04$Kxl17VdsoobuaPVTdYymp.WndiNHdL7aIQogii8x/4psLROnKo9cu"}`
	aliceLogin          = "Basic YWxpY2U6c2VjcmV0" // alice:secret
	forwardAuthSettings = "ask: {origin: web, path: /verify, copy: [Remote-User]}"
)

// startAuthOrigin starts an origin whose /verify authorises any request with Badge, and returns the
// token in Remote-User unless it is "guest". Responses under /who/ echo the request's Remote-User and
// Authorization in X-User. The name Badge suggests no credential, so only /verify tells guests from members.
func startAuthOrigin(t *testing.T) *longLivedOrigin {
	o := startLongLivedOrigin(t, true)
	o.HandleFunc("/verify", func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Set-Cookie"] = r.Header["X-Renew"]
		if user := r.Header.Get("Badge"); user == "" {
			w.WriteHeader(http.StatusUnauthorized)
		} else if user != "guest" {
			w.Header().Set("Remote-User", user)
		}
	})
	o.HandleFunc("/who/", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-User", r.Header.Get("Remote-User")+r.Header.Get("Authorization"))
		if strings.HasSuffix(r.URL.Path, "/events") {
			sendEvents(w, "")
			<-r.Context().Done()
			return
		}
		w.Header().Set("Cache-Control", "public, max-age=600")
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"data": {"a": 1}}`)
	})
	return o
}

func wantUser(t *testing.T, resp *http.Response, status int, user string) {
	t.Helper()
	if resp.StatusCode != status || resp.Header.Get("X-User") != user {
		t.Errorf("%s %s: %s %v, want %d for user %q", resp.Proto, resp.Request.URL, resp.Status, resp.Header, status, user)
	}
}

// A stream that one client has opened, or a response cached for it, is not available without its
// credentials.
func TestCredentialsRequiredForEveryRequestKind(t *testing.T) {
	t.Parallel()
	o := startAuthOrigin(t)
	n := longLivedConfig{host: "access: {" + aliceUsers + ", " + forwardAuthSettings + `}, events: {share: true},
  routes: [{path: /who/graphql, graphql: true}]`}.start(t, o.URL)
	as := func(user string) []string {
		return []string{"Authorization", aliceLogin, "Badge", user, "Remote-User", "root"}
	}
	for _, protocol := range []string{"h1", "h2", "h3"} {
		c := newClient(t, n, protocol)
		check := func(fields []string, status int, user string) {
			t.Helper()
			query := c.request(t, "POST", "/who/graphql", strings.NewReader(`{"query": "{a}"}`))
			query.Header.Set("Content-Type", "application/json")
			for i := 0; i < len(fields); i += 2 {
				query.Header.Set(fields[i], fields[i+1])
			}
			wantUser(t, c.do(t, query).Response, status, user)
			wantUser(t, c.get(t, "/who/page", fields...).Response, status, user)
			wantUser(t, openEvents(t, n, protocol, "/who/events", fields...).resp, status, user)
		}
		check(as("ann"), 200, "ann")
		check(as("guest"), 200, "")
		check(as("bob"), 200, "bob")
		if status := openEvents(t, n, protocol, "/who/events", as("guest")...).resp.Header.Get("Cache-Status"); !strings.Contains(status, "shared-events") {
			t.Errorf("%s: guests do not share a stream: %s", protocol, status)
		}
		eventually(t, "guests share a query", func() bool {
			return strings.Contains(c.get(t, "/who/graphql?query=%7Ba%7D", as("guest")...).Header.Get("Cache-Status"), "hit")
		})
		openWebSocket(t, n, protocol, "/gorilla", as("ann")...).echoFrame(t, "hello")
		for _, fields := range [][]string{{"Badge", "guest"}, {"Badge", "guest", "Authorization", "Basic YWxpY2U6bm8="}, as("")} {
			check(fields, 401, "")
			wantUser(t, openWebSocket(t, n, protocol, "/gorilla", fields...).resp, 401, "")
		}
	}
	if got, err := readGRPCMessage(openGRPCCall(t, n, "h2", "/grpc", grpcMessage("hello"), as("ann")...)); got != "hello" {
		t.Errorf("an authorised call: %q, %v", got, err)
	}
	openGRPCCall(t, n, "h2", "/grpc", grpcMessage(""), "Authorization", "Basic YWxpY2U6bm8=").wantGRPCStatus(t, "16", "password")
	wantUser(t, openGRPCCall(t, n, "h2", "/grpc", grpcMessage(""), as("")...).resp, 401, "")
}

func TestRenewedCookieReachesOnlyItsClient(t *testing.T) {
	t.Parallel()
	n := longLivedConfig{host: "access: {" + forwardAuthSettings + "}, events: {share: true}"}.start(t, startAuthOrigin(t).URL)
	for _, protocol := range []string{"h1", "h2", "h3"} {
		c := newClient(t, n, protocol)
		for _, cookie := range []string{"session=ann", "", "session=bob"} {
			fields := []string{"Badge", "guest"}
			if cookie != "" {
				fields = append(fields, "X-Renew", cookie)
			}
			for kind, resp := range map[string]*http.Response{
				"page":   c.get(t, "/who/page", fields...).Response,
				"events": openEvents(t, n, protocol, "/who/events", fields...).resp,
				"socket": openWebSocket(t, n, protocol, "/gorilla", fields...).resp,
			} {
				if got := strings.Join(resp.Header["Set-Cookie"], ", "); got != cookie || resp.StatusCode > 200 {
					t.Errorf("%s %s: status %d with cookies %q, want %q", protocol, kind, resp.StatusCode, got, cookie)
				}
			}
		}
	}
}

func TestCredentialsEnforcedAcrossNodes(t *testing.T) {
	t.Parallel()
	o, addresses := startAuthOrigin(t), freeAddresses(t, "127.0.0.1", "127.0.0.1")
	var clients []*client
	for i, address := range addresses {
		n, _ := startConfigured(t, fmt.Sprintf("node: n%d\ncluster: {listen: %q, seeds: [%q], preset: local, site: one, share: true, secrets: [the secret of all nodes]}\n", i, address, addresses[0])+
			longLivedConfig{host: "access: {" + aliceUsers + ", " + forwardAuthSettings + "}, routes: [{path: /who/keyed/*, cache: {key: {headers: [Remote-User]}}}]"}.text(o.URL))
		clients = append(clients, newClient(t, n, "h1"))
	}
	get := func(c *client, path, password, user string) *http.Response {
		req := c.request(t, "GET", path, nil)
		req.Host, req.Header = "a.test", http.Header{"Authorization": {password}, "Badge": {user}, "Remote-User": {"ann"}}
		return c.do(t, req).Response
	}
	for folder, sharer := range map[string]string{"personal": "guest", "keyed": "ann"} {
		page := 0
		eventually(t, "a response comes from the other node", func() (shared bool) {
			page++
			path := fmt.Sprint("/who/", folder, "/", page)
			for _, c := range clients {
				for _, user := range []string{"ann", "guest", "bob"} {
					resp := get(c, path, aliceLogin, user)
					wantUser(t, resp, 200, strings.TrimPrefix(user, "guest"))
					shared = shared || user == sharer && strings.Contains(strings.Join(resp.Header["Cache-Status"], ","), "detail=peer")
				}
				wantUser(t, get(c, path, "", "ann"), 401, "")
				wantUser(t, get(c, path, aliceLogin, ""), 401, "")
			}
			return shared
		})
	}
}

func TestDocumentedSignedLink(t *testing.T) {
	t.Parallel()
	requireProgram(t, "openssl")
	secret := filepath.Join(t.TempDir(), "links.secret")
	local := strings.NewReplacer("/etc/edge/links.secret", secret, "chown edge", `chown "$(id -u)"`)
	mustRun(t, "sh", "-ec", local.Replace(readManual(t).take(t, "access.md", "openssl rand")))
	writeFile(t, secret, readText(t, secret)+"old secret\n")
	n := longLivedConfig{host: fmt.Sprintf("access: {signed: {secret_file: %q}}", secret)}.start(t, startAuthOrigin(t).URL)
	script := readManual(t).take(t, "access.md", "openssl dgst")
	link := strings.TrimSpace(outputOf(t, "sh", "-c", local.Replace(script)))
	c := newClient(t, n, "h1")
	for suffix, status := range map[string]int{"": 200, "&a": 403} {
		req := c.request(t, "GET", strings.TrimPrefix(link, "https://files.example.com")+suffix, nil)
		req.Host = "files.example.com"
		wantUser(t, c.do(t, req).Response, status, "")
	}
}
