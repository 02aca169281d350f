package node

// The manual's remedies for applications that need a header which edge replaces.

import (
	"os"
	"regexp"
	"testing"
)

func TestWebhookGetsItsRequestIDBack(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	remedy := regexp.MustCompile("`(request: [^`]*X-Request-Id[^`]*)`").FindSubmatch(page)
	if remedy == nil {
		t.Fatal("the HTTP reference has no setting that restores X-Request-Id")
	}
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web, routes: [{path: /payments, `+string(remedy[1])+`}]}]`)
	const own = " | X-Request-Id: signed by sender > 200" // edge takes no ID with spaces, even from a trusted proxy
	s.expect("a.test",
		"POST /other"+own+" | unseen x-request-id: signed",
		"POST /payments"+own+" | saw x-request-id: signed by sender",
		"GET /payments"+own+" | saw x-request-id: signed by sender",
		"GET /payments > 200 | unseen x-request-id: signed")
}

func TestBypassKeepsTheConditionsOfALongPoll(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web, routes: [{path: /sub, cache: {bypass: true}}]}]`)
	const date = "Thu, 01 Jan 2026 00:00:00 GMT"
	const lastMessage = " | If-None-Match: 7 | If-Modified-Since: " + date + " > 200"
	s.expect("a.test",
		"GET /other"+lastMessage+" | unseen if-none-match",
		"GET /sub > 200",
		"GET /sub"+lastMessage+" | saw if-none-match: 7 | saw if-modified-since: "+date)
}
