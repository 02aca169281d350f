package node

// The guides' short recipes do what their text says. See migrationCases for the notation.

import (
	"slices"
	"testing"
)

const (
	overHTTPS  = " | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https"
	wantStored = " | Cache-Status: *stored"
)

// startRecipe starts a node with the example of a section, which uses the origin web.
func startRecipe(t *testing.T, guide, heading string, replace ...string) *ruleSite {
	t.Helper()
	return startRuleSite(t, webOrigin+exampleBelow(t, guide, heading, replace...))
}

func TestGuideExcludesAPath(t *testing.T) {
	startRecipe(t, "caching.md", "Exclude a path from the cache").expect("www.example.com",
		"GET /admin > 200 | Cache-Status: *fwd=bypass*",
		"GET /cart/a > 200 | Cache-Status: *fwd=bypass*",
		"GET /cartoons > 200"+wantStored)
}

func TestGuideCachesEverything(t *testing.T) {
	const heading = "Cache everything: override the origin's Cache-Control"
	startRecipe(t, "caching.md", heading).expect("www.example.com",
		"GET /blog/a | Cookie: session=ann | Say: Cache-Control: no-cache, no-store > 200 | unseen cookie"+wantStored,
		"GET /blog/a | Cookie: session=bob > 200 | unseen cookie | Cache-Control: max-age=300"+wantCacheHit,
		"GET /blog/zero | Say: Cache-Control: max-age=0 > 200 | Cache-Status: *ttl=3???; stored",
		"GET /blog/private | Cookie: session=ann | Say: Cache-Control: private > 200 | saw cookie: session=ann",
		"GET /blog/private > 200 | unseen cookie",
		"GET /blog/cookie | Say: Set-Cookie: a=b > 200 | Cache-Status: *detail=set-cookie",
		"GET /account | Say: Cache-Control: no-store > 200 | Cache-Status: *detail=no-store")

	startRecipe(t, "caching.md", heading, "[no-store]", "[no-store, private]").expect("www.example.com",
		"GET /blog/a | Cookie: session=ann | Say: Cache-Control: private > 200 | unseen cookie"+wantStored,
		"GET /blog/a > 200"+wantCacheHit)
}

func TestGuideSeparatesDevices(t *testing.T) {
	startRecipe(t, "caching.md", "Separate versions for mobile and desktop").expect("www.example.com",
		"GET / | User-Agent: Firefox | X-Device: mobile > 200 | saw x-device: desktop"+wantStored,
		"GET / | User-Agent: iPhone Mobile/15E148 > 200 | saw x-device: mobile"+wantStored,
		"GET / | User-Agent: Android Mobile Safari > 200 | saw x-device: mobile"+wantCacheHit,
		"GET / | User-Agent: Chrome > 200 | saw x-device: desktop"+wantCacheHit)
}

func TestGuideSeparatesLanguages(t *testing.T) {
	startRecipe(t, "caching.md", "Separate versions for each language or currency").expect("www.example.com",
		"GET / | Accept-Language: de-AT,de;q=0.9 > 200 | saw accept-language: de"+wantStored,
		"GET / | Accept-Language: de-DE > 200 | saw accept-language: de"+wantCacheHit,
		"GET / | Accept-Language: en-US > 200 | saw accept-language: en"+wantStored,
		"GET / | Accept-Language: fr > 200 | unseen accept-language"+wantStored,
		"GET / | Cookie: currency=EUR > 200 | saw cookie: currency=EUR"+wantStored,
		"GET / | Cookie: currency=EUR > 200 | saw cookie: currency=EUR"+wantCacheHit)
}

func TestGuideDoesNotCacheErrors(t *testing.T) {
	startRuleSite(t, webOrigin+wwwHost).expect("www.example.com",
		"GET /a | Say: :status: 500 > 500",
		"GET /a > 500"+wantCacheHit,
		"GET /b | Say: :status: 500; Cache-Control: > 500",
		"GET /b > 200")

	startRecipe(t, "caching.md", "Do not cache errors: 404 and 500").expect("www.example.com",
		"GET /a | Say: :status: 500 > 500 | Cache-Control: *no-store*",
		"GET /a > 200 | Cache-Control: max-age=60",
		"GET /b | Say: :status: 404; Cache-Control: max-age=60, stale-while-revalidate=60 > 404",
		"GET /b > 200")
}

func TestGuideRedirectsToOneAddress(t *testing.T) {
	startRecipe(t, "routes.md", "Redirect HTTP to HTTPS").expect("www.example.com",
		"GET /a?b=1 > 308 | Location: https://www.example.com/a?b=1",
		"GET /a"+overHTTPS+" > 200")

	const moved = " > 301 | Location: https://example.com/a?b=1"
	s := startRecipe(t, "routes.md", "Redirect www to the bare domain")
	s.expect("www.example.com", "GET /a?b=1"+moved, "GET /a?b=1"+overHTTPS+moved)
	s.expect("example.com", "GET /a?b=1"+moved, "GET /a?b=1"+overHTTPS+" > 200")
}

func TestGuideAddsSecurityHeaders(t *testing.T) {
	startRecipe(t, "routes.md", "Add security headers").expect("www.example.com",
		"GET /a > 200 | X-Frame-Options: SAMEORIGIN | X-Content-Type-Options: nosniff | !Strict-Transport-Security",
		"GET /a"+overHTTPS+" > 200 | Strict-Transport-Security: max-age=86400",
		"GET /b | Say: X-Frame-Options: DENY > 200 | X-Frame-Options: DENY")
}

func TestGuideSetsTheUploadSizeOfOnePath(t *testing.T) {
	startRecipe(t, "routes.md", "413 and the maximum upload size", "2GiB", "1KiB").expect("www.example.com",
		"POST /upload/a | Content-Length: 1000 > 200",
		"POST /upload/a | Content-Length: 2000 > 413",
		"POST /other | Content-Length: 2000 > 200")
}

func TestGuideAllowsOnlySomeAddresses(t *testing.T) {
	startRecipe(t, "access.md", "Allow only some IP addresses").expect("www.example.com",
		"GET /admin | X-Forwarded-For: 192.0.2.7 > 200",
		"GET /admin | X-Forwarded-For: 2001:db8:7::1 > 200",
		"GET /admin > 403",
		"GET / > 200")
}

func TestGuideLimitsLogins(t *testing.T) {
	s := startRecipe(t, "access.md", "Rate limit a login page", "per: 1m", "per: 1h")
	s.expect("www.example.com", slices.Repeat([]string{"POST /login > 200"}, 5)...)
	s.expect("www.example.com",
		"POST /login > 429 | Retry-After: *",
		"POST /LOGIN > 429",
		"GET /login > 200",
		"POST /comment > 200",
		"POST /login | X-Forwarded-For: 192.0.2.8 > 200")
	s.expect("www.example.com", slices.Repeat([]string{"POST /login | X-Forwarded-For: 192.0.2.7 > 200"}, 6)...)
}

func TestGuideProtectsAPath(t *testing.T) {
	example := exampleBelow(t, "access.md", "A password on one path", "users_file: /etc/edge/htpasswd", `users: {alice: "`+aliceHash+`"}`)
	startRuleSite(t, webOrigin+example).expect("www.example.com",
		"GET /admin > 401",
		"GET /admin/users > 401",
		"GET /admin/users"+aliceAuthHeader+" > 200",
		"GET /about > 200")
}

func TestGuideRedirectsInBulk(t *testing.T) {
	startRecipe(t, "routes.md", "Bulk redirects").expect("www.example.com",
		"GET /about-us.html > 301 | Location: /about/",
		"GET /shop.php > 301 | Location: https://shop.example.com/",
		"GET /about/ > 200")
}

func TestGuideBypassesMembers(t *testing.T) {
	startRecipe(t, "caching.md", "Bypass the cache for logged-in users").expect("www.example.com",
		"GET / | Cookie: _ga=1"+sayPublic+" > 200"+wantStored,
		"GET / | Cookie: _ga=1; session=ann > 200 | saw cookie: _ga=1; session=ann | Cache-Status: *fwd=bypass*",
		"GET / > 200"+wantCacheHit)
}

func TestGuideBlocksABot(t *testing.T) {
	startRecipe(t, "access.md", "Block a bot by its User-Agent").expect("www.example.com",
		"GET / | User-Agent: Firefox > 200",
		"GET / | User-Agent: Mozilla/5.0 (compatible; GPTBot/1.2) > 403",
		"GET / | User-Agent: bytespider > 403")
}

func TestGuideRefusesHotlinks(t *testing.T) {
	startRecipe(t, "access.md", "Hotlink protection").expect("www.example.com",
		"GET /a.jpg > 200",
		"GET /a.jpg | Referer: https://www.example.com/ > 200"+wantCacheHit,
		"GET /a.jpg | Referer: https://example.com/page > 200",
		"GET /a.jpg | Referer: https://other.example/ > 403",
		"GET /page | Referer: https://other.example/ > 200")
}

func TestGuideSendsASecretToTheOrigin(t *testing.T) {
	example := exampleBelow(t, "origins.md", "Let only edge reach the origin", "https://origin.example.com", "WEB")
	const thirdParty = "    routes: [{path: /other/*, request: {remove: [X-Origin-Key]}}]\n"
	startRuleSite(t, example+thirdParty).expect("www.example.com",
		"GET /a | X-Origin-Key: guess > 200 | saw x-origin-key: YOUR-SECRET",
		"POST /a > 200 | saw x-origin-key: YOUR-SECRET",
		"GET /other/a > 200 | unseen x-origin-key")
}

func TestGuideServesASinglePageApp(t *testing.T) {
	example := exampleBelow(t, "origins.md", "A single-page app (SPA)", "/var/www", "DIR", "http://127.0.0.1:9000", "API")
	startRuleSite(t, example, "app/index.html=the app", "app/assets/a.js=a script").expect("www.example.com",
		"GET / > 200 | saw the app",
		"GET /users/7 > 200 | saw the app",
		"GET /assets/a.js > 200 | saw a script",
		"GET /assets/missing.js > 404",
		"GET /api/a > 200 | X-Origin: api")
}

func TestGuideShowsCustomErrorPages(t *testing.T) {
	example := exampleBelow(t, "origins.md", "Custom error pages", "/var/www", "DIR")
	startRuleSite(t, webOrigin+example, "404.html=Not here", "sorry.html=Sorry").expect("www.example.com",
		"GET /a | Say: :status: 404 > 404 | saw Not here",
		"GET /b | Say: :status: 500 > 500 | saw Sorry",
		"GET /c | Say: :status: 502 > 502 | saw Sorry")
}

func TestGuideSetsTheCacheSize(t *testing.T) {
	example := exampleBelow(t, "production.md", "Cache size and location", "/var/lib/edge", "DIR")
	startRuleSite(t, webOrigin+wwwHost+example).expect("www.example.com", "GET / > 200", "GET / > 200"+wantCacheHit)
}

func TestGuideCaches404ForAMinute(t *testing.T) {
	const want = " > 404 | Cache-Control: max-age=60 | Cache-Status: *ttl=??; stored"
	startRecipe(t, "caching.md", "Cache 404").expect("www.example.com",
		"GET /week | Say: :status: 404; Cache-Control: max-age=604800"+want,
		"GET /none | Say: :status: 404; Cache-Control: "+want,
		"GET /private | Say: :status: 404; Cache-Control: private > 404 | Cache-Control: *private*",
		"GET /private > 200")
}

func TestGuideHasOneEffectInEachHeaderRule(t *testing.T) {
	const request = " | Cookie: session=ann | Say: Server: Apache > 200"
	wants := [][]string{
		{"GET /a" + request + " | !Server | saw cookie: session=ann | unseen x-edge"},
		{"GET /a" + request + " | Server: Apache | saw cookie: session=ann | saw x-edge: fra"},
		{"GET /a" + request + " | saw cookie: session=ann", "GET /assets/a" + request + " | unseen cookie"},
	}
	examples := examplesBelow(t, "routes.md", "Header rules")
	if len(examples) != len(wants) {
		t.Fatalf("the section has %d examples, want %d", len(examples), len(wants))
	}
	for i, example := range examples {
		startRuleSite(t, webOrigin+example).expect("www.example.com", wants[i]...)
	}
}

func TestGuideMergesAnExample(t *testing.T) {
	examples := examplesBelow(t, "edge-yaml.md", "Add an example to your file")
	startRuleSite(t, webOrigin+examples[1]).expect("example.com",
		"GET /a > 200 | X-Frame-Options: DENY",
		"GET /embed/a > 200 | X-Frame-Options: SAMEORIGIN",
		"GET /a?preview > 200 | X-Frame-Options: SAMEORIGIN",
		"GET /admin/a > 403",
		"GET /admin/a | X-Forwarded-For: 192.0.2.7 > 200")

	// This is the mistake of which the guide warns.
	startRuleSite(t, webOrigin+examples[0]+`  - {names: ["*"], origin: web}`).expect("www.example.com",
		"GET /admin/a > 403",
		"GET /admin/a | Host: example.com > 200")
}

func TestGuideTellsTheImageServerOneFormat(t *testing.T) {
	example := exampleBelow(t, "images.md", "An image server", `"http://127.0.0.1:9000"`, "WEB", "server:", "#")
	startRuleSite(t, example).expect("www.example.com",
		"GET /a.jpg | Accept: image/webp,image/avif,*/* > 200 | saw accept: image/avif",
		"GET /b.jpg | Accept: */* > 200 | unseen accept:")
}
