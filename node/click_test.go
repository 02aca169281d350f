package node

import "testing"

const (
	privatePage    = " | Send-Cache-Control: private | Accept-Encoding: gzip, br, zstd"
	click          = " | Sec-Fetch-Dest: document | Sec-Fetch-User: ?1"
	wantCompressed = " > 200 | Content-Encoding: ?* | Vary: Accept-Encoding"
	wantAsSent     = " > 200 | !Content-Encoding"
)

const clickHosts = `
  - names: [a.test]
    origin: pages
    routes:
      - {path: /password, access: {users: {alice: "` + aliceHash + `"}}}
      - {path: /password/open, access: {public: true}}
      - {path: /login, access: {ask: {origin: login, path: /check}}}
      - {path: /allowed, access: {allow: [127.0.0.1]}}
      - {path: /denied, access: {deny: [192.0.2.1]}}
      - {path: /limited, access: {rates: [{requests: 1000, per: 1s}]}}
      - {path: /bypassed, cache: {bypass: true}}
      - {path: /plain, cache: {compress: {codings: []}}}
  - names: [office.test]
    origin: pages
    access: {users: {alice: "` + aliceHash + `"}}
    rules: [{when: {clients: [127.0.0.1]}, access: {public: true}}]`

func TestPrivatePageIsCompressedOnlyAfterASafeClick(t *testing.T) {
	s := startPageSite(t, clickHosts)
	for _, dest := range []string{"", "document", "iframe"} {
		for _, user := range []string{"", "?1", "?0"} {
			for _, site := range []string{"", "same-origin", "none", "same-site", "cross-site"} {
				for _, credential := range []string{"", " | Cookie: session=1", " | Authorization: Bearer 1"} {
					line := "GET /bypassed" + privatePage + credential
					for name, value := range map[string]string{"Dest": dest, "User": user, "Site": site} {
						if value != "" {
							line += " | Sec-Fetch-" + name + ": " + value
						}
					}
					fromItself := site == "same-origin" || site == "none"
					anonymous := site != "" && credential == ""
					want := wantAsSent
					if dest == "document" && user == "?1" && (fromItself || anonymous) {
						want = wantCompressed
					}
					s.expect("a.test", line+want)
				}
			}
		}
	}
}

func TestClickFromAnotherSiteNeedsAnOpenRoute(t *testing.T) {
	s := startPageSite(t, clickHosts)
	const fromOutside, fromInside = privatePage + click + " | Sec-Fetch-Site: cross-site", privatePage + click + " | Sec-Fetch-Site: same-origin"
	for _, request := range []string{"GET /password" + aliceAuthHeader, "GET /login | Cookie: user=a", "GET /allowed", "GET /denied", "POST /allowed"} {
		s.expect("a.test", request+fromOutside+wantAsSent, request+fromInside+wantCompressed)
	}
	s.expect("a.test", "GET /password/open"+aliceAuthHeader+fromOutside+wantAsSent,
		"GET /"+fromOutside+wantCompressed, "GET /limited"+fromOutside+wantCompressed, "POST /"+fromOutside+wantCompressed)
	s.expect("office.test", "GET /"+fromOutside+wantAsSent, "POST /"+fromOutside+wantAsSent, "GET /"+fromInside+wantCompressed)
}

func TestClickCompressesOnlyPages(t *testing.T) {
	s := startPageSite(t, clickHosts)
	const request = privatePage + click + " | Sec-Fetch-Site: same-origin | Cookie: session=1"
	s.expect("a.test",
		"GET /"+request+wantCompressed,
		"GET /"+request+" | Send-Content-Type: application/json"+wantAsSent,
		"GET /"+request+" | Send-Cache-Control: private, no-transform"+wantAsSent,
		"GET /"+request+" | Test-Bytes: 100"+wantAsSent,
		"GET /"+request+" | Accept-Encoding: identity"+wantAsSent,
		"GET /plain"+request+wantAsSent)
}

// A client certificate that a trusted proxy has checked is a credential too.
func TestClickWithAForwardedCertificate(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts: [{names: [a.test], origin: web, cache: {bypass: true, compress: {min_bytes: 1}}}]`)
	const request = "GET / | Say: Content-Type: text/html | Accept-Encoding: gzip | Sec-Fetch-Site: cross-site" + click
	s.expect("a.test", request+wantCompressed, request+" | Client-Cert: :YQ==:"+wantAsSent)
}
