package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/admin"
	"edgecdn/admin/view"
	"edgecdn/internal/testseed"
	"edgecdn/origin"
)

const tenantNeighbours = 29

// foreignText matches all that the tenant must not learn: other sites' names, paths, clients, request IDs and cache
// tags, the names of origins and of other tokens, endpoints, and the paths of files.
var foreignText = regexp.MustCompile(`(?i)foreign|198\.51\.100\.|127\.0\.0\.1:\d|\.yaml`)

// tenantSites has the tenant's own host, and two hosts in which its name stands beside others.
func tenantSites(tenantHash, operatorHash string) string {
	text := fmt.Sprintf(`
origins: {foreign-web: {url: WEB}, foreign-login: {url: API}}
admin:
  listen: "127.0.0.1:0"
  tokens:
    - {name: foreign-operator, sha256: %q, scopes: [%s]}
    - name: tenant
      sha256: %q
      scopes: [requests, purge, history, measures, preload, publish, "publish:previews"]
      hosts: [own.test, own.wild.test, own.shared.test]
hosts:
  - names: [own.test]
    origin: foreign-web
    routes:
      - {path: /bypass/*, cache: {bypass: true}}
      - {path: /ask/*, access: {ask: {origin: foreign-login}}}
      - {path: /rewritten/*, rewrite: {add_prefix: /foreign-folder}}
  - {names: [foreign.wild.test, "*.wild.test"], origin: foreign-web}
  - {names: [foreign.shared.test, own.shared.test], origin: foreign-web, cache: {key: {host: false}}}
`, operatorHash, strings.Join(admin.AllScopes(), ", "), tenantHash)
	for i := range tenantNeighbours - 2 {
		text += fmt.Sprintf("  - {names: [foreign%d.test], origin: foreign-web}\n", i)
	}
	return text
}

// tenantTrial is a node with traffic for 30 sites, and the tenant's and the operator's clients.
type tenantTrial struct {
	*ruleSite
	random           *rand.Rand
	tenant, operator *adminClient
	foreignPurge     string // an ID
}

func (tt *tenantTrial) pick(choices ...string) string { return choices[tt.random.IntN(len(choices))] }

func (tt *tenantTrial) ownHost() string {
	return tt.pick("own.test", "own.wild.test", "own.shared.test")
}

func (tt *tenantTrial) foreignHost() string {
	numbered := fmt.Sprint("foreign", tt.random.IntN(tenantNeighbours-2), ".test")
	return tt.pick("foreign.wild.test", "foreign2.wild.test", "foreign.shared.test", numbered, numbered)
}

func (tt *tenantTrial) ownPath() string {
	return tt.pick("/common", "/bypass/a", "/ask/a", "/rewritten/a", "/own")
}

func (tt *tenantTrial) sendTraffic() {
	const cacheable = " | Say: Cache-Control: max-age=600"
	for i := range 60 {
		foreign := tt.pick("/common", "/foreign") + " | X-Forwarded-For: 198.51.100.7 | X-Request-Id: foreign-id"
		tt.send(tt.foreignHost(), "GET "+foreign+cacheable+" | Say: Cache-Tag: foreign-tag")
		if i%2 == 0 {
			tt.send(tt.ownHost(), "GET "+tt.ownPath()+" | X-Forwarded-For: 192.0.2.7"+cacheable)
		}
	}
	tt.send("own.test", "GET /ask/refused | X-Forwarded-For: 192.0.2.7 | Say: :status: 403")
	var purge struct{ ID string }
	body := `{"urls": ["http://foreign0.test/foreign", "http://foreign.shared.test/own", "http://own.test/own"]}`
	tt.operator.call("POST", "/v1/purges", body, "", http.StatusAccepted, &purge)
	tt.foreignPurge = purge.ID
	body = `{"kind": "block", "host": "foreign0.test", "client": "198.51.100.8", "for": "1h"}`
	tt.operator.call("POST", "/v1/measures", body, "", http.StatusOK, new(any))
}

// apiOperation is the part of openapi.json from which requests are made up.
type apiOperation struct {
	Parameters []struct{ Name, In string }
}

func (tt *tenantTrial) valueFor(parameter string) string {
	switch parameter {
	case "host", "name":
		return tt.pick(tt.ownHost(), tt.ownHost(), tt.foreignHost(), "*.wild.test")
	case "id":
		return tt.pick("foreign-id", tt.foreignPurge)
	case "client":
		return tt.pick("192.0.2.7", "198.51.100.7", "0.0.0.0/0")
	case "path":
		return tt.pick("/", "/foreign")
	case "lists":
		return "requests,clients,reasons,referrers,fetches"
	case "since":
		return "1h"
	case "recent", "limit":
		return "100"
	case "by_node", "counts":
		return "true"
	}
	return ""
}

// madeUpRequest returns a target and a body for an operation, and the values in them that the response may repeat.
func (tt *tenantTrial) madeUpRequest(path string, operation apiOperation) (target, body string, sent []string) {
	value := func(name string) string {
		sent = append(sent, tt.valueFor(name))
		return sent[len(sent)-1]
	}
	target = regexp.MustCompile(`\{\w+\}`).ReplaceAllStringFunc(path, func(name string) string {
		return cmp.Or(value(strings.Trim(name, "{}")), "1")
	}) + "?"
	for _, p := range operation.Parameters {
		if p.In == "query" && tt.valueFor(p.Name) != "" && tt.random.IntN(3) == 0 {
			target += p.Name + "=" + value(p.Name) + "&"
		}
	}
	host := value("host")
	url := "http://" + host + tt.ownPath()
	switch path {
	case "/v1/explain", "/v1/probe":
		body = fmt.Sprintf(`{"url": %q}`, url)
	case "/v1/purges":
		body = fmt.Sprintf(`{"hosts": [%q], "dry_run": true}`, host)
	case "/v1/measures":
		body = fmt.Sprintf(`{"kind": "block", "host": %q, "client": "192.0.2.9", "for": "1h"}`, host)
	case "/v1/preloads":
		body = fmt.Sprintf(`{"urls": [%q]}`, url)
	}
	return target, body, sent
}

// askAsTenant returns the headers and the body of a response. Of an endless stream it returns the start.
func (tt *tenantTrial) askAsTenant(method, target, body string) (status int, text string) {
	ctx, cancel := context.WithTimeout(tt.t.Context(), time.Minute)
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, method, tt.tenant.baseURL+target, strings.NewReader(body))
	request.Header.Set("Authorization", "Bearer "+tt.tenant.token)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Last-Event-ID", "0")
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		tt.t.Fatal(target, err)
	}
	defer resp.Body.Close()
	if strings.Contains(target, "/events") {
		defer time.AfterFunc(20*time.Millisecond, cancel).Stop()
	}
	content, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, fmt.Sprint(resp.Header, string(content))
}

func TestTenantLearnsNothingOfOtherSites(t *testing.T) {
	tenantToken, tenantHash := admin.NewToken()
	operatorToken, operatorHash := admin.NewToken()
	tt := &tenantTrial{ruleSite: startRuleSite(t, tenantSites(tenantHash, operatorHash)), random: testseed.Rand(t)}
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	tt.tenant = &adminClient{t, "http://" + tt.admin.Addr(), tenantToken}
	tt.operator = &adminClient{t, "http://" + tt.admin.Addr(), operatorToken}
	tt.sendTraffic()
	var api struct {
		Paths map[string]map[string]json.RawMessage
	}
	description, _ := os.ReadFile("../admin/openapi.json") // a test of package admin shows that it has every route
	if err := json.Unmarshal(description, &api); err != nil {
		t.Fatal(err)
	}
	seen := ""
	for _, path := range slices.Sorted(maps.Keys(api.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(api.Paths[path])) {
			var operation apiOperation
			if json.Unmarshal(api.Paths[path][method], &operation) == nil && strings.HasPrefix(path, "/v1/") {
				seen += tt.tryOperation(strings.ToUpper(method), path, operation)
			}
		}
	}
	if found := regexp.MustCompile(`"(why|action)":"[^"]*\(hidden\)[^"]*`).FindString(seen); found != "" {
		t.Errorf("the tenant cannot read %s: list the text in admin/view/tenant_texts.go", found)
	}
	for _, own := range []string{
		`"host":"own.wild.test"`, `"host":"own.shared.test"`, "192.0.2.7", "cache.bypass is set", `"copy"`,
		"not authorised",
	} {
		if !strings.Contains(seen, own) {
			t.Errorf("the tenant never saw %s", own)
		}
	}
}

func TestTenantReadsEveryKindOfFailedFetch(t *testing.T) {
	for _, kind := range origin.Kinds {
		if text := view.Reason(string(kind)); view.ReasonForTenant(text) != text {
			t.Errorf("%q is hidden: list the text in admin/view/tenant_texts.go", text)
		}
	}
}

// tryOperation sends made-up requests as the tenant, and returns the responses.
func (tt *tenantTrial) tryOperation(method, path string, operation apiOperation) (seen string) {
	tries := 4
	if slices.Contains([]string{"/v1/tail", "/v1/explain", "/v1/history"}, path) {
		tries = 60
	}
	for range tries {
		target, body, sent := tt.madeUpRequest(path, operation)
		status, text := tt.askAsTenant(method, target, body)
		seen += text
		if status >= http.StatusBadRequest { // a refusal may quote the request
			for _, value := range sent {
				text = strings.ReplaceAll(text, value, "")
			}
		}
		if found := foreignText.FindString(text); found != "" || status == http.StatusTooManyRequests {
			tt.t.Errorf("%s %s %s: status %d, and %q in %.1500s", method, target, body, status, found, text)
		}
	}
	return seen
}
