package admin

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"edgecdn/admin/view"
)

// testView returns the view of a single node that has recorded one request.
func testView(o *Operations) *view.View {
	v := view.New(view.Config{
		Operations:    func() view.Operations { return view.Operations{Measures: o.Measures.Digest()} },
		HostsVersion:  func() view.HostsVersion { return view.HostsVersion{} },
		Members:       func() []view.Member { return []view.Member{{Name: "a", Self: true}} },
		LatencyBounds: []time.Duration{time.Millisecond},
		State: func() (view.State, []view.Endpoint) {
			return view.State{ConfigWarnings: []string{configWarning}}, []view.Endpoint{{Origin: "web"}}
		},
		Problems: func() []view.Problem { return []view.Problem{{Level: view.Warning, What: "soon"}} },
		Explain:  func(q view.ExplainQuery) view.NodeExplanation { return view.NodeExplanation{URL: q.URL} },
	})
	s := view.Summary{Host: "www.example.com", Target: "/orders", Status: 200}
	v.Record(&s, func() view.Request { return view.Request{Summary: s} })
	return v
}

func TestViewAPI(t *testing.T) {
	n := &fakeNode{purges: &purgesFake{}}
	s, token, _ := newTestServer(t, n)
	s.sources.ScopesPosition = func(string) string { return "edge.yaml:7" }
	reader := addToken(t, s, Token{Name: "reader", Scopes: []string{"read"}})
	limited := addToken(t, s, Token{Name: "cms", Scopes: []string{"purge"}, Hosts: []string{"a.example"}})
	const hint = `add \"requests\" to its scopes at edge.yaml:7`
	for _, tt := range []struct {
		path, body, token string
		status            int
		want, schema      string
	}{
		{"/", "", "", 200, "Admin token", ""},
		{"/page/app.js", "", "", 200, "function", ""},
		{"/page/..%2Fopenapi.json", "", "", 404, "no file", ""},
		{"/page/other.js", "", "", 404, "no file", ""},
		{"/v1/me", "", reader, 200, hint, ""},
		{"/v1/live", "", limited, 403, "ask the operator", ""},
		{"/v1/live?by_node=true", "", reader, 200, `"soon"`, "Overview"},
		{"/v1/live?lists=requests", "", reader, 403, hint, ""},
		{"/v1/live?lists=requests,errors", "", token, 200, "www.example.com/orders", "Overview"},
		{"/v1/live?lists=secrets", "", token, 400, "not one of fetches", ""},
		{"/v1/tail", "", reader, 403, hint, ""},
		{"/v1/tail?status=2xx", "", token, 200, "/orders", "RequestBatch"},
		{"/v1/tail?status=bad", "", token, 400, "404 or 5xx", ""},
		{"/v1/tail?recent=1001", "", token, 400, "0 to 1000", ""},
		{"/v1/tail?node=b", "", token, 400, "name of a node", ""},
		{"/v1/explain", `{"url":"a.example/x"}`, reader, 200, "a.example/x", ""},
		{"/v1/explain", `{"url":"/x"}`, reader, 400, "not a valid URL", ""},
	} {
		a := testRequest{path: tt.path, body: tt.body, authorization: "Bearer " + tt.token, canceled: true}
		if tt.body != "" {
			a.method = "POST"
		}
		w := s.do(a)
		if body := w.Body.String(); w.Code != tt.status || !strings.Contains(body, tt.want) || tt.token != token && strings.Contains(body, "/orders") {
			t.Errorf("%s: %d %.300s", tt.path, w.Code, body)
		} else if tt.schema != "" {
			if err := newContract().validate("/components/schemas/"+tt.schema, []byte(strings.TrimPrefix(body, "data: "))); err != nil {
				t.Errorf("%s: %v", tt.path, err)
			}
		}
	}
	if log, _ := os.ReadFile(s.audit.path); strings.Count(string(log), "view requests") != 2 {
		t.Errorf("audit log:\n%s", log)
	}
	n.purges = nil
	for _, a := range []testRequest{{path: "/v1/live"}, {path: "/v1/tail"}, {method: "POST", path: "/v1/explain", body: "{}"}} {
		if a.authorization = "Bearer " + token; s.do(a).Code != 503 {
			t.Errorf("%s: no 503 while the node starts", a.path)
		}
	}
}

func TestStreamEndsWhenAScopeIsRemoved(t *testing.T) {
	s, token, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
	server := httptest.NewServer(s.http.Handler)
	defer server.Close()
	server.Client().Timeout = time.Minute
	req, _ := http.NewRequest("GET", server.URL+"/v1/live?lists=clients", nil)
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := server.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if line, _ := bufio.NewReader(resp.Body).ReadString('\n'); !strings.HasPrefix(line, "data: ") {
		t.Fatalf("first line: %q", line)
	}
	s.cfg.Tokens[0].Scopes = []string{"read"}
	if err := s.Apply(s.cfg); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		t.Errorf("the stream did not end: %v", err)
	}
}
