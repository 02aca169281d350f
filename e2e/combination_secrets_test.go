package e2e

// What must stay within its audience outside of cached bodies: signatures, and the traffic of other customers' hosts.

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"edgecdn/admin"
	"edgecdn/admin/view"
)

const checkSecrets = "check 6 (no signature or other customer's data in output)"

var signaturePattern = regexp.MustCompile(`[0-9a-f]{64}`)

// sign returns the signature of text. If it is valid, the oracle looks for it in all output.
func (s *comboSite) sign(secret, text string) string {
	signature := linkSignature(secret, text)
	if secret == comboSecret {
		s.round.oracle.signatures.Store(signature, s)
	}
	return signature
}

// checkSignatures reports the first valid signature in text, except for those in allowed.
func (o *comboOracle) checkSignatures(place, text, allowed string) {
	for _, at := range signaturePattern.FindAllStringIndex(text, -1) {
		if site, ok := o.signatures.Load(text[at[0]:at[1]]); ok && !strings.Contains(allowed, text[at[0]:at[1]]) {
			o.addFinding(comboFinding{site.(*comboSite), checkSecrets, "a signature in " + place, text[max(0, at[0]-200):min(len(text), at[1]+200)]})
			return
		}
	}
}

// addAdminTokens gives a node the operator's token, and one for the hosts of the round's customer.
func (r *comboRound) addAdminTokens(n *clusterNode, settings yamlBlock) {
	operator, operatorHash := admin.NewToken()
	customer, customerHash := admin.NewToken()
	noError(r.t, os.WriteFile(filepath.Join(n.dataDir, admin.TokenFile), []byte(operator), 0o600))
	r.customerTokens = append(r.customerTokens, customer)
	settings.add(`admin: {tokens: [{name: operator, sha256: %q, scopes: [purge, "purge:all", read, requests, config, drain, publish, measures]},
		{name: customer, sha256: %q, scopes: [history, requests, purge, preload, measures], hosts: [site%02d.test, "*.site%02[3]d.test"]}]}`,
		operatorHash, customerHash, r.customer())
}

// customer returns the number of the site that the limited token covers.
func (r *comboRound) customer() int { return newDice(r.seed, "customer").IntN(comboSites) }

func (r *comboRound) callAsCustomer(node int, method, path, body string) (status int, text string) {
	<-r.adminRateTicker.C
	req := must(http.NewRequestWithContext(r.t.Context(), method, "http://"+r.nodes[node].admin+path, strings.NewReader(body)))
	req.Header = http.Header{"Authorization": {"Bearer " + r.customerTokens[node]}, "Content-Type": {"application/json"}}
	resp, err := http.DefaultClient.Do(req)
	noError(r.t, err)
	defer resp.Body.Close()
	return resp.StatusCode, string(must(io.ReadAll(resp.Body)))
}

var allHistory = "/v1/history?since=1h&by_node=true&lists=" + strings.Join(view.ListNames[:], ",")

// checkCustomer checks that on each node the limited token sees its own site, and neither sees nor changes another.
func (r *comboRound) checkCustomer() {
	own, other := r.sites[r.customer()], r.sites[(r.customer()+1)%comboSites].hostname()
	report := func(problem, details string) {
		r.oracle.addFinding(comboFinding{own, checkSecrets, problem, fmt.Sprintf("%.1000s", details)})
	}
	noError(r.t, r.postAdmin(r.nodes[0], "/v1/measures", fmt.Sprintf(`{"kind": "block", "host": %q, "client": "192.0.2.1", "for": "1h"}`, other)))
	for i, n := range r.nodes {
		eventually(r.t, "the customer's history on "+n.name+" has its site, from all nodes", func() bool {
			_, text := r.callAsCustomer(i, "GET", allHistory, "")
			return strings.Contains(text, own.hostname()) && !strings.Contains(text, `"missing"`)
		})
		for _, path := range []string{allHistory, "/v1/purges?limit=100", "/v1/preloads", "/v1/measures", "/v1/tail?recent=1000"} {
			status, text := r.callAsCustomer(i, "GET", path, "")
			if found := regexp.MustCompile(`[\w-]+\.test`).FindString(strings.ReplaceAll(text, own.name+".test", "")); status != http.StatusOK || found != "" {
				report(fmt.Sprintf("%s on %s: status %d and the host %q, want 200 and no other host", path, n.name, status, found), text)
			}
		}
		for _, call := range [][3]string{
			{"GET", "/v1/history?since=1h&host=" + other}, {"GET", "/v1/tail?host=" + other}, {"POST", "/v1/explain", `{"url": "` + other + `"}`},
			{"POST", "/v1/purges", `{"hosts": ["` + other + `"]}`}, {"POST", "/v1/preloads", `{"urls": ["https://` + other + `/"]}`},
			{"POST", "/v1/measures", `{"kind": "maintenance", "host": "` + other + `", "for": "1s"}`},
		} {
			if status, text := r.callAsCustomer(i, call[0], call[1], call[2]); status != http.StatusForbidden {
				report(fmt.Sprintf("%v on %s: status %d, want 403", call, n.name, status), text)
			}
		}
	}
	r.coverage.get(fmt.Sprintf("limited token on %d nodes", len(r.nodes))).Add(1)
}

// checkOutput looks for signatures in what operators can read.
func (r *comboRound) checkOutput() {
	// A segment ends when the process before the restart exits, or else after a minute.
	eventuallyWithin(r.t, 4*waitTimeout, "a node has delivered its log", func() bool { return r.logs.text() != "" })
	r.oracle.checkSignatures("the delivered logs", r.logs.text(), "")
	for _, n := range r.nodes {
		r.oracle.checkSignatures("the log of "+n.name, n.output.String(), "")
		for _, file := range []string{"access.log", admin.AuditFile} {
			r.oracle.checkSignatures(file+" of "+n.name, readText(r.t, filepath.Join(n.dataDir, file)), "")
		}
		for _, path := range []string{allHistory, "/v1/purges?limit=100", fmt.Sprint("/v1/tail?recent=", view.RecentRequestsMax), "/metrics"} {
			r.oracle.checkSignatures(path+" on "+n.name, n.adminText(r.t, path), "")
		}
	}
}
