package node

import "testing"

func TestValuesOfVisitorsInRules(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    purge_from: [127.0.0.1]
    redirects: [{path: /find, to: "/search?q={query.term}&page={query.page}"}]
    rules:
      - {when: {cookies: [lang]}, request: {set: {Accept-Language: "{cookie.lang}"}}}
      - {when: {path: [/nearest]}, rewrite: {to: "/stores?country={country}"}}
      - {when: {path: [/choose]}, response: {add: {Set-Cookie: "lang={query.lang}"}}}`)
	const public = " | Say: Cache-Control: public, max-age=600"
	s.expect("a.test",
		"GET /find?term=a%26b&x=1 > 308 | Location: /search?q=a%26b",
		"GET /a | Cookie: lang=de"+public+" > 200 | saw accept-language: de",
		"GET /a | Cookie: lang=fr"+public+" > 200 | saw accept-language: fr",
		"GET /a | Cookie: lang=de; _ga=1 > 200 | saw accept-language: de | Cache-Status: *hit*",
		"PURGE /a > 200",
		"GET /a | Cookie: lang=de"+public+" > 200 | Cache-Status: *fwd=*",
		"GET /a | Cookie: lang=fr"+public+" > 200 | Cache-Status: *fwd=*",
		"GET /a | Cookie: lang=de%0d%0aX-Admin:1 > 200 | saw accept-language: de%0d%0aX-Admin:1 | unseen x-admin",
		"GET /choose?lang=de;Domain=test > 200 | Set-Cookie: lang=de%3BDomain=test",
		"GET /nearest | X-Forwarded-For: 193.99.144.80 > 200 | saw GET /stores?country=DE",
		"GET /nearest | X-Forwarded-For: 8.8.8.8 > 200 | saw GET /stores?country=US",
		"GET /nearest | X-Forwarded-For: 8.8.4.4 > 200 | saw GET /stores?country=US | Cache-Status: *hit*")
}

// Both spellings have one key, but in a header they are different values.
func TestOtherSpellingOfASentParameterIsNotStored(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts: [{names: [a.test], origin: web, request: {set: {X-Lang: "{query.lang}"}}}]`)
	s.expect("a.test",
		"POST /b?lang=%64e | Say: Content-Location: /b?lang=de > 200 | saw x-lang: %64e",
		"GET /b?lang=de > 200 | saw x-lang: de",
		"GET /c?lang=%64e > 200 | saw x-lang: de",
		"GET /c?lang=de > 200 | saw x-lang: de | Cache-Status: *hit*")
}

func TestOtherSpellingOfASentTargetIsNotStored(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - {names: [path.test], origin: web, request: {set: {X-Path: "{path}"}}}
  - {names: [query.test], origin: web, request: {set: {X-Query: "{query}"}}, cache: {key: {query: {sort: true}}}}`)
	s.expect("path.test",
		"POST /%62 | Say: Content-Location: /b > 200 | saw x-path: /%62",
		"GET /b > 200 | saw x-path: /b")
	s.expect("query.test",
		"POST /a?l=%64e | Say: Content-Location: /a?l=de > 200 | saw x-query: l=%64e",
		"GET /a?l=de > 200 | saw x-query: l=de",
		"POST /b?y=1&x=1 | Say: Content-Location: /b?y=1&x=1 > 200 | saw x-query: y=1&x=1",
		"GET /b?x=1&y=1 > 200 | saw x-query: x=1&y=1")
}
