package node

import (
	"net/http"
	"testing"

	"edgecdn/admin"
)

const namedSites = `
admin: {listen: "127.0.0.1:0"}
origins: {web: {url: WEB}}
hosts: [{names: [a.test, www.a.test, "*.a.test"], origin: web}, {names: [b.test], origin: web}]`

func TestPurgesAndMeasuresNameTheHostsOtherNames(t *testing.T) {
	s := startRuleSite(t, namedSites)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	operator := newAdminClient(t, s.node, s.dir+"/data")
	for _, tt := range []struct{ path, body, want string }{
		{"/v1/purges", `{"hosts": ["a.test", "b.test"]}`, "www.a.test"},
		{"/v1/purges", `{"hosts": ["a.test", "www.a.test"]}`, ""},
		{"/v1/measures", `{"kind": "maintenance", "host": "www.a.test", "for": "1m"}`, "a.test"},
	} {
		resp := operator.send("POST", tt.path, tt.body, "")
		resp.Body.Close()
		if got := resp.Header.Get(admin.OtherNamesHeader); got != tt.want || resp.StatusCode >= http.StatusBadRequest {
			t.Errorf("%s: status %d and the names %q, want %q", tt.body, resp.StatusCode, got, tt.want)
		}
	}
}

func TestPurgeReachesAHostThatWasRemoved(t *testing.T) {
	s := startRuleSite(t, namedSites)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	const request = "GET /a | X-Say: Cache-Control: max-age=600 > 200 | Cache-Status: "
	s.expect("b.test", request+"*stored*", request+"*hit*")
	s.edit("[b.test]", "[c.test]")
	newAdminClient(t, s.node, s.dir+"/data").call("POST", "/v1/purges", `{"hosts": ["b.test"]}`, "", http.StatusAccepted, new(any))
	s.edit("[c.test]", "[b.test]")
	s.expect("b.test", request+"*fwd=*")
}
