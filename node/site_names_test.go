package node

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"edgecdn/admin"
)

const namedSites = `
admin: {listen: "127.0.0.1:0"}
origins: {web: {url: WEB}}
hosts: [{names: [a.test, www.a.test, "*.a.test"], origin: web}, {names: [b.test], origin: web}]`

func TestResponsesToChangesHaveTheirWarnings(t *testing.T) {
	s := startRuleSite(t, namedSites)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	operator := newAdminClient(t, s.node, s.dir+"/data")
	const closeB = `{"kind": "maintenance", "host": "b.test", "for": "1m"`
	for _, tt := range []struct{ path, body, otherNames, warning string }{
		{"/v1/purges", `{"hosts": ["a.test", "b.test"]}`, "www.a.test", "other names: www.a.test"},
		{"/v1/purges", `{"hosts": "a.test", "dry_run": true}`, "www.a.test", "other names: www.a.test"},
		{"/v1/purges?wait=all", `{"hosts": ["a.test"]}`, "www.a.test", "other names: www.a.test"},
		{"/v1/purges", `{"hosts": "a.test, www.a.test"}`, "", ""},
		{"/v1/purges", `{"urls": ["c.test/"]}`, "", "does not serve the host c.test"},
		{"/v1/purges", `{"urls": ["b.test/css/*.css"]}`, "", "purge the prefix b.test/css"},
		{"/v1/measures", `{"kind": "maintenance", "host": "www.a.test", "for": "1m"}`, "a.test", "other names: a.test"},
		{"/v1/measures", `{"kind": "block", "agent": "Bot", "for": "1m", "dry_run": true}`, "", "use *Bot*"},
		{"/v1/measures", closeB + `, "except": "192.0.2.7"}`, "", ""},
		{"/v1/measures", closeB + `, "except": "192.0.2.7"}`, "", ""},
		{"/v1/measures", closeB + `}`, "", "ends the exception for 192.0.2.7"},
	} {
		resp := operator.send("POST", tt.path, tt.body, "")
		var body struct{ Warnings []string }
		err := json.NewDecoder(resp.Body).Decode(&body)
		resp.Body.Close()
		if got := resp.Header.Get(admin.OtherNamesHeader); got != tt.otherNames || resp.StatusCode >= http.StatusBadRequest {
			t.Errorf("%s: status %d and the names %q, want %q", tt.body, resp.StatusCode, got, tt.otherNames)
		}
		if got := strings.Join(body.Warnings, "|"); err != nil || !strings.Contains(got, tt.warning) || (got == "") != (tt.warning == "") {
			t.Errorf("%s: got the warnings %q and %v, want %q", tt.body, got, err, tt.warning)
		}
	}
}

func TestPurgeOfAHomePageNeedsNoSlash(t *testing.T) {
	s := startRuleSite(t, namedSites)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	operator := newAdminClient(t, s.node, s.dir+"/data")
	for typed, target := range map[string]string{"a.test": "/", "A.test?p=1": "/?p=1", "a.test/my file.pdf": "/my%20file.pdf"} {
		request := "GET " + target + " | Say: Cache-Control: max-age=600 > 200 | Cache-Status: "
		s.expect("a.test", request+"*", request+"*hit*")
		operator.call("POST", "/v1/purges", `{"urls": "`+typed+`"}`, "", http.StatusAccepted, new(any))
		s.expect("a.test", request+"*fwd=*")
	}
	operator.call("POST", "/v1/purges", `{"urls": "logo.svg"}`, "", http.StatusUnprocessableEntity, new(any))
}

func TestPurgeReachesAHostThatWasRemoved(t *testing.T) {
	s := startRuleSite(t, namedSites)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	const request = "GET /a | Say: Cache-Control: max-age=600 > 200 | Cache-Status: "
	s.expect("b.test", request+"*stored*", request+"*hit*")
	s.edit("[b.test]", "[c.test]")
	newAdminClient(t, s.node, s.dir+"/data").call("POST", "/v1/purges", `{"hosts": ["b.test"]}`, "", http.StatusAccepted, new(any))
	s.edit("[c.test]", "[b.test]")
	s.expect("b.test", request+"*fwd=*")
}
