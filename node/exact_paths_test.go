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
		html     = " | Say: Content-Type: text/html"
		office   = " | X-Forwarded-For: 192.0.2.7"
		withheld = " | unseen host: | saw this path is public only as a static file, " +
			"but the origin responded with HTML or JSON"
	)
	for _, path := range []string{"/account.css", "/account/a.png", "/a.css/b", "/passed/a.css", "/mixed/b.css"} {
		s.expect("a.test", "GET "+path+html+" > 401"+withheld)
	}
	s.expect("a.test",
		"GET /b.css | Say: Content-Type: Application/Problem+JSON > 401"+withheld,
		"POST /b.css > 401",
		"DELETE /users/1.css > 401", "DELETE /users%2F1.css > 401", "OPTIONS /b.css > 200", "POST /assets/a.css > 200",
		"HEAD /b.css"+html+" > 401",
		"GET /account%2Fb.css"+html+" > 401"+withheld,
		"GET /missing.css"+html+"; :status: 404 > 404"+withheld,
		"GET /moved.css"+html+"; :status: 302; Location: /new.css > 302 | Location: /new.css"+withheld,
		"GET /site.css | Say: Content-Type: text/css > 200", "GET /site.css > 200"+wantCacheHit,
		"GET /mixed/a.css > 200",
		"GET /assets/a.css"+html+" > 200", "GET /open/a.css"+html+" > 200",
		"GET /a.json | Say: Content-Type: application/json > 200",
		// The page that is stored for the office must not reach others.
		"GET /c.css"+office+html+" > 200", "GET /c.css"+office+" > 200"+wantCacheHit, "GET /c.css"+html+" > 401"+withheld)
	s.expect("office.test", "GET /a.css"+office+html+" > 200", "GET /a.css"+html+" > 403"+withheld,
		"POST /b.css > 400 | saw 400 Bad Request: ambiguous path: its extension makes it public only for GET, HEAD and OPTIONS")
	s.expect("a.test", "PUT /site.css"+office+" > 200", "GET /site.css | Say: Content-Type: text/css > 200 | Cache-Status: *miss*")
}

func TestExtensionThatARestrictionExcludesOpensNoPage(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    rules:
      - when: {path: [/app/*], not: {path: ["*.css", /app/assets/*]}}
        access: {users: {a: "{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="}}`)
	const html = " | Say: Content-Type: text/html"
	s.expect("a.test", "GET /app/account > 401", "GET /app/account.css"+html+" > 401", "POST /app/account.css > 401",
		"GET /app/site.css | Say: Content-Type: text/css > 200",
		"GET /app/assets/a.css"+html+" > 200", "GET /other.css"+html+" > 200", "POST /other.css > 200")
}

func TestExtensionExcusesOnlyARequestWithoutAPassword(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}, api: {url: API}}
hosts:
  - names: [a.test]
    origin: web
    access: {users: {alice: "`+aliceHash+`"}}
    rules:
      - {when: {path: ["/**.png", "*.gltf"]}, access: {public: true}}
      - {when: {path: ["*.js"]}, access: {public: true}, origin: api}
  - names: [two.test]
    origin: web
    rules:
      - {when: {path: [/alice/*], not: {path: ["*.png"]}}, access: {users: {alice: "`+aliceHash+`"}}}
      - {when: {path: [/bob/*], not: {path: ["*.png"]}}, access: {users: {bob: "`+bobHash+`"}}}
  - names: [signed.test]
    origin: web
    access: {signed: {secrets: [k]}}
    rules: [{when: {path: ["*.png"]}, access: {public: true}}]`)
	const html = " | Say: Content-Type: text/html"
	for _, page := range []string{"/wiki/File:Logo.png", "/wiki/a%2Fb.png"} {
		s.expect("a.test",
			"GET "+page+html+" > 401 | WWW-Authenticate: Basic realm=*",
			"GET "+page+html+aliceAuthHeader+" > 200 | Cache-Control: *private* | unseen authorization:",
			"GET "+page+html+bobAuthHeader+" > 401",
			"GET "+page+html+" | Authorization: Bearer a > 401",
			"GET "+page+html+" > 401",
			"POST "+page+" > 401",
			"POST "+page+aliceAuthHeader+" > 200")
	}
	s.expect("a.test",
		"GET /a.png"+aliceAuthHeader+" > 200", "GET /a.png"+aliceAuthHeader+" > 200"+wantCacheHit,
		"GET /b.png | Authorization: Bearer a > 200",
		"GET /a.js"+aliceAuthHeader+" > 200 | X-Origin: api",
		"GET /a.gltf | Say: Content-Type: model/gltf+json > 200")
	s.expect("two.test",
		"GET /alice/a.png"+html+aliceAuthHeader+" > 200", "GET /bob/a.png"+html+aliceAuthHeader+" > 401",
		"GET /bob/a.png"+html+bobAuthHeader+" > 200", "GET /alice/a.png"+html+bobAuthHeader+" > 401")
	s.expect("signed.test", "GET /a.png"+html+aliceAuthHeader+" > 403", "GET /b.png > 200", "PUT /b.png > 403")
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
