package admin

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"edgecdn/admin/history"
	"edgecdn/admin/view"
)

func testHistory(dir string, v *view.View) func() *history.History {
	h := history.New(history.Config{
		Dir: dir, Enabled: func() bool { return true }, Rows: v.IntervalRows, Problems: v.OwnProblems,
		Members: func() []view.Member { return []view.Member{{Name: "a", Self: true}, {Name: "b", Missing: "silent"}} },
		Origins: func(bool) []history.Origin { return []history.Origin{{Name: "bucket", Requests: 1, Bytes: 9}} },
		Counters: func(host func(string, view.HostCounters)) view.Counters {
			host("www.example.com", view.HostCounters{Requests: 1})
			host("own.example", view.HostCounters{Requests: 2})
			return view.Counters{}
		},
	})
	return func() *history.History { return h }
}

func TestHistoryAPI(t *testing.T) {
	n := &fakeNode{purges: &purgesFake{}}
	s, token, _ := newTestServer(t, n)
	reader := addToken(t, s, Token{Name: "reader", Scopes: []string{"read"}})
	customer := addToken(t, s, Token{Name: "customer", Scopes: []string{"history"}, Hosts: []string{"own.example"}})
	for _, tt := range []struct {
		query, token string
		status       int
		want, hidden string
	}{
		{"lists=requests&by_node=true", token, 200, "www.example.com/orders", "client-bytes"},
		{"host=OWN.example", token, 200, "own.example", "www."},
		{"", reader, 200, "soon", "/orders"},
		{"lists=requests", reader, 403, "requests", "/orders"},
		{"lists=requests&by_node=true", customer, 200, "own.example", "www."},
		{"", customer, 200, "silent", "problems"},
		{"", reader, 200, `"origin_gaps"`, "/orders"},
		{"", customer, 200, "own.example", "origin"},
		{"host=www.example.com", customer, 403, "may not see", "hosts"},
		{"lists=secrets", token, 400, "not one of", "hosts"},
		{"until=soon", token, 400, "such as 12h", "hosts"},
	} {
		w := s.do(testRequest{path: "/v1/history?since=1h&" + tt.query, authorization: "Bearer " + tt.token})
		if body := w.Body.String(); w.Code != tt.status || !strings.Contains(body, tt.want) || strings.Contains(body, tt.hidden) {
			t.Errorf("%s: %d %s, want %d with %q and without %q", tt.query, w.Code, body, tt.status, tt.want, tt.hidden)
		}
	}
	if log, _ := os.ReadFile(s.audit.path); strings.Count(string(log), "view past requests") != 2 {
		t.Errorf("want two uses of top lists in the audit log:\n%s", log)
	}
	n.purges = nil
	if code := s.do(testRequest{path: "/v1/history", authorization: "Bearer " + token}).Code; code != 503 {
		t.Errorf("while the node starts: %d, want 503", code)
	}
}

func TestLargePurgesAndMeasuresAreEvents(t *testing.T) {
	s, token, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
	for _, post := range [][2]string{
		{"purges", `{"all":true,"reason":"wrong prices"}`}, {"purges", `{"hosts":["a.example"]}`},
		{"purges", `{"urls":["https://a.example/"]}`}, {"purges", `{"hosts":["b.example"],"dry_run":true}`},
		{"measures", `{"kind":"block","client":"192.0.2.1","for":"1h"}`}, {"measures", `{"kind":"block","client":"192.0.2.1","end":true}`},
		{"measures", `{"kind":"bypass","host":"typo.example","for":"1h"}`},
	} {
		s.do(testRequest{method: "POST", path: "/v1/" + post[0], body: post[1], authorization: "Bearer " + token})
	}
	var report history.Report
	json.Unmarshal(s.do(testRequest{path: "/v1/history?since=1h", authorization: "Bearer " + token}).Body.Bytes(), &report)
	got := ""
	for _, e := range report.Events {
		got += e.What + ": " + e.Detail + "\n"
	}
	if want := "purge all by ops: wrong prices\npurge host a.example by ops: \nblock by ops: 192.0.2.1 on all hosts for 1h\n"; got != want {
		t.Errorf("got events\n%swant\n%s", got, want)
	}
	if log, _ := os.ReadFile(s.audit.path); !strings.Contains(string(log), `"reason":"wrong prices"`) {
		t.Errorf("want the reason in the audit log:\n%s", log)
	}
}
