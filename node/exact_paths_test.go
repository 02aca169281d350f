package node

import "testing"

func TestPasswordOnAnExactPathClosesThePathsBelow(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    routes: [{path: /admin, access: {users: {a: "{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="}}}, {path: /admin/help/*}]`)
	s.expect("a.test", "GET /admin > 401", "GET /admin/help/a > 200", "GET /admin-help > 200",
		"GET /admin/users > 400 | saw 400 Bad Request: ambiguous path: "+
			"it is below a restricted path whose pattern does not end in /*",
		"POST /admin/users > 400")
}

func TestPublicExtensionOpensNoPage(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}, files: {directory: DIR/d}}
hosts:
  - names: [a.test]
    origin: web
    access: {users: {a: "{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="}}
    routes:
      - {path: /passed/*, cache: {bypass: true}}
      - {path: /open/*, access: {public: true}}
      - {path: /mixed/*, origin: files, fallback: {origin: web, statuses: [404]}}
    rules:
      - {when: {path: ["*.css", "/**.png", /assets/*, "*.json"]}, access: {public: true}}
      - {when: {clients: [192.0.2.7]}, access: {public: true}}
  - names: [office.test]
    origin: web
    access: {allow: [192.0.2.7]}
    rules: [{when: {path: ["*.css"]}, access: {allow: [0.0.0.0/0, "::/0"]}}]`, "d/mixed/a.css")
	const (
		html     = " | X-Say: Content-Type: text/html"
		office   = " | X-Forwarded-For: 192.0.2.7"
		withheld = " | unseen host: | saw this path is public only as a static file, " +
			"but the origin responded with HTML or JSON"
	)
	for _, path := range []string{"/account.css", "/account/a.png", "/a.css/b", "/passed/a.css", "/mixed/b.css"} {
		s.expect("a.test", "GET "+path+html+" > 403"+withheld)
	}
	s.expect("a.test",
		"GET /b.css | X-Say: Content-Type: Application/Problem+JSON > 403"+withheld,
		"POST /b.css > 400 | saw 400 Bad Request: ambiguous path: "+
			"its extension makes it public only for GET, HEAD and OPTIONS",
		"DELETE /users/1.css > 400", "DELETE /users%2F1.css > 400", "OPTIONS /b.css > 200", "POST /assets/a.css > 200",
		"HEAD /b.css"+html+" > 403",
		"GET /account%2Fb.css"+html+" > 403"+withheld,
		"GET /missing.css"+html+"; :status: 404 > 404"+withheld,
		"GET /moved.css"+html+"; :status: 302; Location: /new.css > 302 | Location: /new.css"+withheld,
		"GET /site.css | X-Say: Content-Type: text/css > 200", "GET /site.css > 200"+wantCacheHit,
		"GET /mixed/a.css > 200",
		"GET /assets/a.css"+html+" > 200", "GET /open/a.css"+html+" > 200",
		"GET /a.json | X-Say: Content-Type: application/json > 200",
		// The page that is stored for the office must not reach others.
		"GET /c.css"+office+html+" > 200", "GET /c.css"+office+" > 200"+wantCacheHit, "GET /c.css"+html+" > 403"+withheld)
	s.expect("office.test", "GET /a.css"+office+html+" > 200", "GET /a.css"+html+" > 403"+withheld)
	s.expect("a.test", "PUT /site.css"+office+" > 200", "GET /site.css | X-Say: Content-Type: text/css > 200 | Cache-Status: *miss*")
}

func TestExtensionThatARestrictionExcludesOpensNoPage(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    rules:
      - when: {path: [/app/*], not: {path: ["*.css", /app/assets/*]}}
        access: {users: {a: "{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="}}`)
	const html = " | X-Say: Content-Type: text/html"
	s.expect("a.test", "GET /app/account > 401", "GET /app/account.css"+html+" > 403", "POST /app/account.css > 400",
		"GET /app/site.css | X-Say: Content-Type: text/css > 200",
		"GET /app/assets/a.css"+html+" > 200", "GET /other.css"+html+" > 200", "POST /other.css > 200")
}

func TestListWithoutItemsOpensNothing(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    access: {deny: [192.0.2.7]}
    routes:
      - path: /admin/*
        access:
          allow:
            # - 127.0.0.1
      - path: /forum/*
        access:
          deny:
            # - 127.0.0.1`)
	s.expect("a.test", "GET /admin/ > 403", "GET /forum/ > 200", "GET /forum/ | X-Forwarded-For: 192.0.2.7 > 403")
}

func TestNotFoundHidesAFolder(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    routes: [{path: /news/*}]
    rules: [{when: {path: [/backup, /news]}, respond: {status: 404}}, {when: {path: [/old]}, respond: {status: 410}}]`)
	s.expect("a.test", "GET /backup > 404", "GET /backup/db.sql > 400", "GET /Backup/a/b > 400", "GET /backups > 200",
		"GET /news > 404", "GET /news/a > 200", "GET /old > 410", "GET /old/a > 200")
}
