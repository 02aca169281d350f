package node

// Examples of the guides do what their text says. See migrationCases for the notation.

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"edgecdn/admin/view"
	"edgecdn/request/measure"
)

// exampleBelow returns the first YAML block of a section in a guide. replace has pairs of texts in the
// block and their replacements.
func exampleBelow(t *testing.T, guide, heading string, replace ...string) string {
	t.Helper()
	return strings.NewReplacer(replace...).Replace(examplesBelow(t, guide, heading)[0])
}

// examplesBelow returns the YAML blocks of a section in a guide, which has at least one.
func examplesBelow(t *testing.T, guide, heading string) []string {
	t.Helper()
	page, err := os.ReadFile("../docs/guides/" + guide)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var blocks []string
	for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, block[1])
	}
	if blocks == nil {
		t.Fatalf("%s: want an example below %q", guide, heading)
	}
	return blocks
}

const (
	webOrigin = "origins: {web: {url: WEB}}\n"
	wwwHost   = "hosts: [{names: [www.example.com], origin: web}]\n"
)

func TestGuideSetsABrowserTTL(t *testing.T) {
	s := startRuleSite(t, webOrigin+exampleBelow(t, "caching.md", "Set a browser TTL"))
	s.expect("www.example.com",
		"GET /assets/a | Say: Cache-Control: > 200 | Cache-Control: max-age=300 | Cache-Status: *ttl=86???; stored",
		"GET /assets/a > 200 | Cache-Control: max-age=300"+wantCacheHit,
		"GET /assets/own-ttl > 200 | Cache-Control: max-age=300 | Cache-Status: *ttl=??; stored",
		"GET /assets/personal | Say: Cache-Control: private > 200 | Cache-Control: *private* | Cache-Status: *detail=private",
		"GET /other > 200 | Cache-Control: max-age=60")
}

func TestGuideCachesPagesThatSetACookie(t *testing.T) {
	const page = " | Say: Cache-Control: ; Content-Type: text/html; Set-Cookie: session=new"
	s := startRuleSite(t, webOrigin+exampleBelow(t, "caching.md", "The origin sets a cookie on every page"))
	s.expect("www.example.com",
		"GET /blog/a | Cookie: session=ann"+page+" > 200 | !Set-Cookie | unseen cookie | Cache-Status: *stored",
		"GET /blog/a | Cookie: session=bob > 200 | !Set-Cookie"+wantCacheHit,
		"GET /blog/php | Say: Cache-Control: no-store; Set-Cookie: session=new > 200 | Cache-Status: *detail=no-store",
		"GET /login"+page+" > 200 | Set-Cookie: session=new")
}

func TestGuideStoresNoPersonalESIPage(t *testing.T) {
	s := startRuleSite(t, exampleBelow(t, "migrating.md", "Varnish", `"http://127.0.0.1:6081"`, "WEB"))
	s.expect("www.example.com",
		"GET /assets/missing | Cookie: session=ann | Say: :status: 404 > 404 | unseen cookie",
		"GET /assets/missing | Cookie: session=bob > 404 | unseen cookie"+wantCacheHit,
		"GET /page | Cookie: session=ann > 200 | saw cookie: session=ann",
		"GET /page | Cookie: session=bob > 200 | saw cookie: session=bob")
}

// startSelfSignedOrigin starts an HTTPS origin for origin.example.com, and returns its URL and certificate.
// The certificate has the subject alternative names in names.
func startSelfSignedOrigin(t *testing.T, handler http.HandlerFunc, names ...string) (url, certificate string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		Subject:  pkix.Name{CommonName: "origin.example.com"},
		DNSNames: names,
		NotAfter: time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(handler)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.URL, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func TestGuideTrustsASelfSignedOrigin(t *testing.T) {
	for want, names := range map[string][]string{
		"200": {"origin.example.com"},
		"502 | Proxy-Status: *error=tls_certificate_error*": nil,
	} {
		url, certificate := startSelfSignedOrigin(t, func(http.ResponseWriter, *http.Request) {}, names...)
		example := exampleBelow(t, "origins.md", "An origin with a self-signed certificate",
			"https://192.0.2.80", url, "/etc/edge", "DIR")
		startRuleSite(t, example+wwwHost, "origin.pem="+certificate).expect("www.example.com", "GET / > "+want)
	}
}

func TestGuideEndsARedirectLoop(t *testing.T) {
	redirectToHTTPS := func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil {
			http.Redirect(w, r, "https://"+r.Host+r.RequestURI, http.StatusMovedPermanently)
		}
	}
	const request = "GET / | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https > "
	plain := httptest.NewServer(http.HandlerFunc(redirectToHTTPS))
	t.Cleanup(plain.Close)
	s := startRuleSite(t, `origins: {web: {url: "`+plain.URL+"\"}}\n"+wwwHost)
	s.expect("www.example.com", request+"301 | Location: https://www.example.com/")

	url, certificate := startSelfSignedOrigin(t, redirectToHTTPS, "origin.example.com")
	example := exampleBelow(t, "troubleshooting.md", "Too many redirects",
		`"https://origin.example.com"`, `"`+url+`", server_name: origin.example.com, ca: DIR/origin.pem`)
	startRuleSite(t, example, "origin.pem="+certificate).expect("www.example.com",
		request+"200",
		"GET /a > 308 | Location: https://www.example.com/a")
}

func TestGuideRaisesTheTimeoutOfOnePath(t *testing.T) {
	hanging := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(hanging.Close)
	example := exampleBelow(t, "origins.md", "504 and timeouts",
		"http://127.0.0.1:9000", hanging.URL, "header_timeout: 10m", "header_timeout: 10ms")
	s := startRuleSite(t, example)
	s.expect("www.example.com", "GET /export/a > 504 | Proxy-Status: *error=http_response_timeout*")
	got := s.explainer().Explain(view.ExplainQuery{URL: "http://www.example.com/a", Method: "GET"}).Origin
	if got != "web" {
		t.Errorf("other paths use the origin %q, want web", got)
	}
}

func TestGuideBlocksACountry(t *testing.T) {
	s := startRuleSite(t, webOrigin+exampleBelow(t, "access.md", "Block a country"))
	s.expect("www.example.com",
		"GET / | X-Forwarded-For: 85.214.0.1 > 200", // Germany
		"GET / | X-Forwarded-For: 133.11.0.1 > 403", // Japan, although the page is cached
		"GET / | X-Forwarded-For: 10.0.0.1 > 200")   // unknown

	onlySome := exampleBelow(t, "access.md", "Block a country", "{countries: [JP]}", "{not: {countries: [DE, AT]}}")
	startRuleSite(t, webOrigin+onlySome).expect("www.example.com",
		"GET / | X-Forwarded-For: 85.214.0.1 > 200",
		"GET / | X-Forwarded-For: 133.11.0.1 > 403",
		"GET / | X-Forwarded-For: 10.0.0.1 > 403")
}

func TestGuideShowsAMaintenancePage(t *testing.T) {
	example := exampleBelow(t, "measures.md", "A maintenance page", "/var/www", "DIR")
	s := startRuleSite(t, webOrigin+example, "maintenance.html=Back soon")
	s.expect("www.example.com", "GET / > 200", "GET /busy | Say: :status: 503 > 503 | saw Back soon")
	target := measure.Target{Kind: measure.Maintenance, Host: "www.example.com"}
	if err := s.measures.Put(measure.Measure{Target: target, Expires: time.Now().Add(time.Hour)}, false); err != nil {
		t.Fatal(err)
	}
	s.expect("www.example.com", "GET / > 503 | saw Back soon", "GET /style.css > 503")
}

func TestGuideOnEscapedSlashes(t *testing.T) {
	s := startRuleSite(t, webOrigin+`hosts:
  - names: [a.test]
    origin: web
    routes:
      - {path: /team/*, access: {users: {alice: "`+aliceHash+`"}}}
      - {path: /team/open/*, access: {public: true}}
      - {path: /team/files/*, response: {set: {X-Route: files}}}
      - {path: /team/board/*, access: {users: {bob: "`+aliceHash+`"}}}`)
	s.expect("a.test",
		"GET /team%2Fa > 401",
		"GET /team/open%2Fa > 401",
		"GET /team/files%2Fa > 401",
		"GET /team/files%2Fa"+aliceAuthHeader+" > 200 | X-Route: files",
		"GET /team/board%2Fa > 400")
}
