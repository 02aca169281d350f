package node

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// migrationCases maps the left column of each table row in docs/guides/migrating.md to requests and
// their expected responses. A line is "METHOD TARGET | HEADER: VALUE ... > STATUS | CHECK ...", where
// CHECK is:
//
//	HEADER: VALUE  the response has this header; "*" matches any text and "?" one character
//	!HEADER        the response lacks this header
//	saw LINE       the body, in which the origin echoes its request, has this line
//	unseen TEXT    no line of the body starts with this text
//
// The request header Say lists the headers for the origin to send; ":status" sets the status, and ":abort"
// names an origin that closes the connection instead.
var migrationCases = map[string][]string{
	"`location /api/ { proxy_pass http://api; }`":   {"GET /api/a > 200 | X-Origin: api", "GET /a > 200 | X-Origin: web"},
	"`location /admin { auth_basic ...; }`":         {"GET /admin > 401", "GET /admin/users > 401", "GET /a > 200"},
	"`location /app/ { proxy_pass http://web/; }`":  {"GET /app/a > 200 | saw GET /a"},
	"`location ~* \\.css$ { expires 1y; }`":         {"GET /a.CSS > 200 | Cache-Control: max-age=31536000", "GET /a > 200 | Cache-Control: max-age=60", "GET /b.css | Say: :status: 404 > 404 | Cache-Control: max-age=60"},
	"`location ~ /\\. { deny all; }`":               {"GET /.git/config > 403", "GET /a/.env > 403", "GET /%2egit/a > 400", "GET /.well-known/a > 200"},
	"`location = /ping { return 200 \"pong\"; }`":   {"GET /ping > 200 | !X-Origin | Content-Type: text/plain* | Content-Length: 4", "GET /ping/a > 200 | X-Origin: web"},
	"`return 301 https://$host$request_uri;`":       {"GET /a?b=1 > 301 | Location: https://*/a?b=1"},
	"`rewrite ^/old/(.*)$ /new/$1 permanent;`":      {"GET /old/a/b > 301 | Location: /new/a/b", "GET /old/a?q=1&r > 301 | Location: /new/a?q=1&r"},
	"`rewrite ^/(.*)/$ /$1 permanent;`":             {"GET /a/b/?q=1 > 301 | Location: /a/b?q=1", "GET /a/ > 301 | Location: /a", "GET /a > 200", "GET / > 200", "GET /?q=1 > 200"},
	"`rewrite ^/p/([0-9]+)$ /page.php?id=$1 last;`": {"GET /p/12 > 200 | saw GET /page.php?id=12", "GET /p/12?a=1 > 200 | saw GET /page.php?id=12&a=1", "GET /p/a > 200 | saw GET /p/a"},
	"`proxy_cache_valid 200 1h; proxy_cache_valid 404 1m;`": {
		"GET /a | Say: Cache-Control: > 200 | Cache-Status: *ttl=3???;*", "GET /b | Say: Cache-Control: ; :status: 404 > 404 | Cache-Status: *ttl=??;*"},
	"`proxy_ignore_headers Cache-Control;`": {"GET /a | Say: Cache-Control: private, no-store > 200", "GET /a > 200 | Cache-Status: *hit*"},
	"`proxy_ignore_headers Set-Cookie;`":    {"GET /a | Say: Set-Cookie: a=b > 200 | !Set-Cookie", "GET /a > 200 | Cache-Status: *hit* | !Set-Cookie"},
	"`proxy_cache_bypass $cookie_session; proxy_no_cache $cookie_session;`": {
		"GET /a > 200", "GET /a > 200 | Cache-Status: *hit*", "GET /a | Cookie: session=1 > 200 | Cache-Status: *fwd=bypass*"},
	"`proxy_cache_key $host$uri$cookie_lang;`":     {"GET /a?x | Cookie: lang=de > 200 | saw GET /a", "GET /a | Cookie: lang=de; _ga=1 > 200 | Cache-Status: *hit*", "GET /a > 200 | Cache-Status: *uri-miss*"},
	"`proxy_cache_use_stale error http_503;`":      {"GET /a | Say: Cache-Control: max-age=1; Age: 5 > 200", "GET /a | Say: :status: 503 > 200 | Cache-Status: *fwd=stale*"},
	"`add_header X-Cache $upstream_cache_status;`": {"GET /a > 200 | X-Cache: uri-miss", "GET /a > 200 | X-Cache: hit"},
	"`proxy_hide_header X-Powered-By;`":            {"GET /a | Say: X-Powered-By: PHP > 200 | !X-Powered-By"},
	"`proxy_set_header X-Real-IP $remote_addr;`":   {"GET /a | X-Real-IP: 192.0.2.1 > 200 | saw x-real-ip: 127.0.0.1 | saw x-forwarded-for: 127.0.0.1"},
	"`set_real_ip_from 127.0.0.1; real_ip_header X-Forwarded-For;`": {
		"GET /a | X-Forwarded-For: 198.51.100.1, 192.0.2.7 > 200 | saw x-forwarded-for: 192.0.2.7 | saw x-forwarded-proto: http",
		"GET /b | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https > 200 | saw x-forwarded-proto: https"},
	"`allow 192.0.2.0/24; deny all;`":                   {"GET /a > 403", "GET /a | X-Forwarded-For: 192.0.2.7 > 200"},
	"`limit_except GET { deny all; }`":                  {"POST /a > 405", "HEAD /a > 200"},
	"`limit_req_zone $binary_remote_addr … rate=1r/m;`": {"GET /a > 200", "GET /a > 429", "GET /a | X-Forwarded-For: 192.0.2.7 > 200"},
	"`client_max_body_size 1k;`":                        {"POST /a | Content-Length: 2000 > 413", "POST /a | Content-Length: 1000 > 200"},
	"`valid_referers www.example.com;`": {
		"GET /a.jpg > 200", "GET /a.jpg | Referer: https://www.example.com/b > 200", "GET /a.jpg | Referer: https://other.example/ > 403", "GET /a | Referer: https://other.example/ > 200"},
	"`if ($http_user_agent ~* bytespider) { return 403; }`": {"GET /a | User-Agent: Mozilla (Bytespider) > 403", "GET /a > 200"},
	"`map $http_accept $backend { ~application/ld\\+json api; }`": {
		"GET /a | Accept: text/html > 200 | X-Origin: web", "GET /a | Accept: application/ld+json > 200 | X-Origin: api", "GET /a | Accept: text/html > 200 | X-Origin: web | Cache-Status: *hit*"},

	"`reverse_proxy /api/* localhost:9001`":                 {"GET /api/a > 200 | X-Origin: api | saw GET /api/a"},
	"`handle_path /api/* { reverse_proxy localhost:9001 }`": {"GET /api/a > 200 | X-Origin: api | saw GET /a"},
	"`root * /var/www` and `file_server`":                   {"GET /a.html > 200 | saw www/a.html", "GET /b > 404"},
	"`redir https://example.com{uri} permanent`":            {"GET /a?b=1 > 301 | Location: https://example.com/a?b=1"},
	"`header X-Frame-Options DENY`":                         {"GET /a > 200 | X-Frame-Options: DENY"},
	"`header_up X-Real-IP {remote_host}`":                   {"GET /a > 200 | saw x-real-ip: 127.0.0.1"},

	"`if (req.url ~ \"^/admin\") { return (pass); }`":      {"GET /admin/a > 200 | Cache-Status: *fwd=bypass*", "GET /administer > 200 | Cache-Status: *stored*"},
	"`if (req.http.Cookie ~ \"SESS\") { return (pass); }`": {"GET /a | Cookie: SESSab=1 > 200 | Cache-Status: *fwd=bypass*", "GET /a | Cookie: a=1 > 200 | Cache-Status: *fwd=uri-miss*"},
	"`unset req.http.Cookie;` but for one":                 {"GET /a | Cookie: session=1; lang=de > 200 | saw cookie: lang=de", "GET /a | Cookie: lang=de > 200 | Cache-Status: *hit*"},
	"`regsuball(req.url, \"utm_…\", \"\")`, `std.querysort(req.url)`": {
		"GET /a?b=2&utm_source=x&a=1 > 200 | saw GET /a?a=1&b=2", "GET /a?a=1&b=2 > 200 | Cache-Status: *hit*"},
	"`hash_data(req.http.X-Plan);`":            {"GET /a | X-Plan: gold > 200", "GET /a > 200 | Cache-Status: *uri-miss*", "GET /a | X-Plan: gold > 200 | Cache-Status: *hit*"},
	"`return (synth(404, \"Gone fishing\"));`": {"GET /gone > 404 | Content-Length: 12"},
	"`set beresp.ttl = 1h;`":                   {"GET /a > 200 | Cache-Status: *ttl=3???;*"},
	"`set beresp.uncacheable = true;` by type": {"GET /a | Say: Content-Type: text/csv > 200 | Cache-Status: *fwd=*", "GET /b > 200 | Cache-Status: *stored*"},
	"`set resp.http.Cache-Control = \"max-age=60\";`": {
		"GET /a | Say: Cache-Control: max-age=999; Age: 500 > 200 | Cache-Control: max-age=60 | !Age", "GET /a > 200 | Cache-Status: *hit* | Cache-Control: max-age=60 | !Age"},
	"`if (!beresp.http.X-Frame-Options) { set … }`": {"GET /a > 200 | X-Frame-Options: DENY", "GET /b | Say: X-Frame-Options: SAMEORIGIN > 200 | X-Frame-Options: SAMEORIGIN"},
	"`acl purge { \"127.0.0.1\"; }`, `return (purge);`": {
		"GET /a > 200", "PURGE /a > 200", "GET /a > 200 | Cache-Status: *stored*",
		"PURGE /a | X-Forwarded-For: 192.0.2.7 > 403", "PURGE /a | X-Forwarded-For: 192.0.2.7, 127.0.0.1 > 403", "PURGE /a | Via: 1.1 other > 403", "GET /a > 200 | Cache-Status: *hit*"},
	"`xkey.purge(req.http.xkey)`": {
		"GET /a | Say: xkey: p1 p2 > 200", "GET /b | Say: xkey: p2 > 200", "PURGE / | xkey: p1 > 200", "GET /a > 200 | Cache-Status: *stored*", "GET /b > 200 | Cache-Status: *hit*"},
	"`if (client.ip ~ office) { … }`": {"GET /a > 200 | X-Origin: web", "GET /a | X-Forwarded-For: 192.0.2.7 > 200 | X-Origin: api"},

	"CloudFront: behaviour with a path pattern":      {"GET /images/a/b.jpg > 200 | X-Origin: api", "GET /images/a.png > 200 | X-Origin: web"},
	"CloudFront: function that adds `index.html`":    {"GET / > 200 | saw GET /index.html", "GET /a/ > 200 | saw GET /a/index.html", "GET /a > 200 | saw GET /a"},
	"CloudFront: cache policy without query strings": {"GET /a?b > 200 | saw GET /a", "GET /a?c > 200 | Cache-Status: *hit*"},
	"Cloudflare: bypass cache on cookie":             {"GET /a | Cookie: wordpress_logged_in_1=x > 200 | Cache-Status: *fwd=bypass*"},
	"Cloudflare: edge TTL and browser TTL":           {"GET /a | Say: Cache-Control: no-store > 200 | Cache-Control: max-age=60 | Cache-Status: *ttl=86???;*"},
	"Cloudflare: redirect rule by country":           {"GET / > 200", "GET / | X-Forwarded-For: 193.99.144.80 > 302 | Location: /de/"},
	"Cloudflare: transform rule for a header":        {"GET /a > 200 | unseen x-device:", "GET /a | User-Agent: Mobile Safari > 200 | saw x-device: mobile", "GET /a > 200 | unseen x-device:"},
	"Fastly: `force_ssl`":                            {"GET /a > 308 | Location: https://*/a", "GET /a | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https > 200"},

	"Cloudflare: IP geolocation, the visitor's country in `CF-IPCountry`": {
		"GET /a | X-Forwarded-For: 193.99.144.80 > 200 | saw cf-ipcountry: DE", "GET /a | CF-IPCountry: DE > 200 | unseen cf-ipcountry:"},
	"`try_files $uri @app;`": {
		"GET /a.html > 200 | saw www/a.html", "GET /b > 200 | saw GET /b", "POST /a.html > 200 | saw POST /a.html"},
	"`try_files $uri $uri.html /index.html;`": {
		"GET /a > 200 | saw www/a.html", "GET /b/c > 200 | saw www/index.html"},
	"`error_page 404 /404.html;`": {
		"GET /a | Say: :status: 404 > 404 | saw www/404.html"},
	"`proxy_set_header Host internal;`": {
		"GET /a > 200 | saw host: internal"},
	"`proxy_set_header X-Trace $request_id;`": {
		"GET /a | X-Request-Id: from-the-proxy > 200 | saw x-trace: from-the-proxy"},
	"`sub_filter /old/ /new/; sub_filter_once off;`": {
		"GET /old/old/ | Say: Content-Type: text/html > 200 | saw GET /new/old/"},
	"`gzip_proxied any;`": {
		"POST /a | Accept-Encoding: gzip > 200 | Content-Encoding: gzip"},
	"`auth_basic Staff; auth_basic_user_file htpasswd;`": {
		"GET /a > 401", "GET /a" + aliceAuthHeader + " > 200"},
	"`satisfy any; allow 192.0.2.7;` with a password": {
		"GET /a | X-Forwarded-For: 192.0.2.7 > 200", "GET /a > 401", "GET /a" + aliceAuthHeader + " > 200"},
	"`auth_request /verify;`": {
		"GET /a | Say: Remote-User: ann > 200 | saw remote-user: ann", "GET /a | Say: :status: 401 > 401 | saw GET /verify"},
	"`secure_link $arg_md5,$arg_expires; secure_link_md5 \"$secure_link_expires$uri secret\";`": {
		"GET /a.zip?md5=EKqTlqQ_tMyuDETOXdRBIA&expires=4102444800 > 200", "GET /a.zip > 403"},
	"`return (restart);` to another backend on 404": {
		"GET /a | Say: :status: 404 > 404 | X-Origin: api"},
	"`return (restart);` to learn the user's role": {
		"GET /a | Say: X-Role: a > 200", "GET /a | Say: X-Role: b > 200 | saw x-role: b", "GET /a | Say: X-Role: a > 200 | Cache-Status: *hit*"},
	"`unset resp.http.Via;`": {
		"GET /a | Say: X-Amz-Id: 1 > 200 | !Via | !Cache-Status | !X-Amz-Id", "GET /a > 200 | !Via | !Cache-Status | !X-Amz-Id"},
	"CloudFront: origin group": {
		"GET /a.html | Say: :status: 500 > 200 | saw www/a.html"},
	"CloudFront: custom error response with status 200": {
		"GET /a | Say: :status: 403 > 200 | saw www/index.html"},
	"CloudFront: origin access control": {
		"GET /a?b > 200 | saw GET /bucket/a", "GET / > 404"},
}

// startScriptedOrigin starts an origin that echoes each request in the response body, and sets the
// response headers listed in Say.
func startScriptedOrigin(t testing.TB, name string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h, status := w.Header(), 200
		h.Set("X-Origin", name)
		h.Set("Cache-Control", "max-age=60")
		h.Set("Content-Type", "text/plain")
		for line := range strings.SplitSeq(r.Header.Get("Say"), ";") {
			field, value, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), ":"), ":")
			switch value = strings.TrimSpace(value); {
			case field == "status":
				_, _ = fmt.Sscan(value, &status)
			case field == "abort" && value == name:
				panic(http.ErrAbortHandler)
			case value == "":
				h.Del(field)
			default:
				h.Set(field, value)
			}
		}
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		fmt.Fprintf(w, "%s %s\nhost: %s\n", r.Method, r.RequestURI, r.Host)
		for field, values := range r.Header {
			fmt.Fprintf(w, "%s: %s\n", strings.ToLower(field), strings.Join(values, ", "))
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// Every table row in the migration guide works as described.
func TestMigrationGuideRules(t *testing.T) {
	page, err := os.ReadFile("../docs/guides/migrating.md")
	if err != nil {
		t.Fatal(err)
	}
	tables, _, _ := strings.Cut(string(page), "\n## Whole configurations")
	var rows []string
	hosts, origins := "", "web: {url: WEB}, api: {url: API}, files: {directory: DIR/www}"
	code := regexp.MustCompile("`([a-z_]+: [^`]*)`")
	for _, m := range regexp.MustCompile(`(?m)^\| (.+) \| (.+) \|$`).FindAllStringSubmatch(tables, -1) {
		if m[2] == "`edge.yaml`" {
			continue
		}
		origin, keys := "origin: web", ""
		for _, c := range code.FindAllStringSubmatch(m[2], -1) {
			switch key, value, _ := strings.Cut(c[1], ": "); {
			case c[1] == "server: {forwarded: {trust: [127.0.0.1]}}": // startRuleSite always sets this
			case key == "origins":
				origins += ", " + value[1:len(value)-1]
			case key == "origin":
				origin = c[1]
			default:
				keys += ", " + c[1]
			}
		}
		hosts += fmt.Sprintf("  - {names: [row%d.test], %s%s}\n", len(rows), origin, keys)
		rows = append(rows, m[1])
	}
	localize := strings.NewReplacer("http://127.0.0.1:9000", "WEB", "/var/www", "DIR/www", "/etc/edge", "DIR")
	s := startRuleSite(t, localize.Replace("origins: {"+origins+"}\nhosts:\n"+hosts), "www/a.html", "www/index.html", "www/404.html", "secret", "htpasswd=alice:"+aliceHash)
	for i, row := range rows {
		if migrationCases[row] == nil {
			t.Errorf("no request shows what this row does: %s", row)
		}
		s.expect(fmt.Sprintf("row%d.test", i), migrationCases[row]...)
	}
	for row := range migrationCases {
		if !slices.Contains(rows, row) {
			t.Errorf("docs/guides/migrating.md has no row %s", row)
		}
	}
}

// checkExchange sends the request of a line (see migrationCases) and describes the first failed check,
// or returns "".
func checkExchange(t testing.TB, address, host, line string) (problem string) {
	t.Helper()
	request, wanted, _ := strings.Cut(line, " > ")
	parts := strings.Split(request, " | ")
	method, target, _ := strings.Cut(parts[0], " ")
	req, err := http.NewRequest(method, "http://"+address+target, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("User-Agent", "test")
	for _, field := range parts[1:] {
		name, value, _ := strings.Cut(field, ": ")
		if name == "Content-Length" {
			var n int
			_, _ = fmt.Sscan(value, &n)
			req.Body, req.ContentLength = io.NopCloser(strings.NewReader(strings.Repeat("a", n))), int64(n)
			continue
		}
		req.Header.Set(name, value)
	}
	req.Host = cmp.Or(req.Header.Get("Host"), host)
	resp, err := (&http.Transport{DisableKeepAlives: true, DisableCompression: true}).RoundTrip(req)
	if err != nil {
		t.Fatal(line, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(line, err)
	}
	wants := strings.Split(wanted, " | ")
	if got := fmt.Sprint(resp.StatusCode); got != wants[0] {
		return "status " + got + ": " + string(body)
	}
	for _, want := range wants[1:] {
		if text, ok := strings.CutPrefix(want, "saw "); ok && !strings.Contains("\n"+string(body), "\n"+text+"\n") {
			return fmt.Sprintf("the origin has not seen %q but %s", text, body)
		} else if text, no := strings.CutPrefix(want, "unseen "); no && strings.Contains("\n"+string(body), "\n"+text) {
			return fmt.Sprintf("the origin has seen %q", text)
		} else if !ok && !no {
			if problem := headerMismatch(resp.Header, want); problem != "" {
				return problem
			}
		}
	}
	return ""
}

// headerMismatch describes how the header differs from want, or returns "" if it matches.
func headerMismatch(fields http.Header, want string) string {
	if name, ok := strings.CutPrefix(want, "!"); ok {
		if got := fields.Get(name); got != "" {
			return name + " is " + got
		}
		return ""
	}
	name, value, _ := strings.Cut(want, ": ")
	pattern := "^" + strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(value)) + "$"
	if got := strings.Join(fields.Values(name), ", "); !regexp.MustCompile(pattern).MatchString(got) {
		return fmt.Sprintf("%s is %q", name, got)
	}
	return ""
}
