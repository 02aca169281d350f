package admin

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func addTenant(t *testing.T, s *Server, name, host string) string {
	t.Helper()
	return addToken(t, s, Token{Name: name, Scopes: []string{"requests"}, Hosts: []string{host}})
}

func TestRequestsOfSomeHosts(t *testing.T) {
	s, _, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
	own, other := addTenant(t, s, "own", "*.example.com"), addTenant(t, s, "other", "a.example")
	for _, tt := range []struct {
		path, body, token string
		status            int
		showsRequest      bool
	}{
		{"/v1/tail", "", own, 200, true},
		{"/v1/tail?host=WWW.example.com", "", own, 200, true},
		{"/v1/tail", "", other, 200, false},
		{"/v1/tail?host=www.example.com", "", other, 403, false},
		{"/v1/tail?id=7", "", other, 404, false},
		{"/v1/live", "", own, 403, false},
		{"/v1/explain", `{"url":"https://www.example.com:8443/orders"}`, own, 200, true},
		{"/v1/explain", `{"url":"www.example.com/orders"}`, other, 403, false},
		{"/v1/explain", `{"url":"a.example/orders","headers":["Host: www.example.com"]}`, other, 403, false},
	} {
		request := testRequest{path: tt.path, body: tt.body, authorization: "Bearer " + tt.token, canceled: true}
		if tt.body != "" {
			request.method = "POST"
		}
		if w := s.do(request); w.Code != tt.status || strings.Contains(w.Body.String(), "/orders") != tt.showsRequest {
			t.Errorf("%s %s: %d %.300s", tt.path, tt.body, w.Code, w.Body)
		}
	}
}

func TestTenantsLeaveStreamsForTheOperator(t *testing.T) {
	s, operator, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
	server := httptest.NewServer(s.http.Handler)
	t.Cleanup(server.Close)
	server.Client().Timeout = time.Minute
	follow := func(token string) *http.Response {
		request, _ := http.NewRequest("GET", server.URL+"/v1/tail?follow=1", nil)
		request.Header.Set("Authorization", "Bearer "+token)
		resp, err := server.Client().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		return resp
	}
	var open []*http.Response
	for i := range 30 {
		token := addTenant(t, s, fmt.Sprint("site", i), fmt.Sprint("site", i, ".test"))
		for stream := range streamsPerTenantMax + 1 {
			resp := follow(token)
			hasRoom := stream < streamsPerTenantMax && len(open) < tenantStreamsMax
			if (resp.StatusCode == http.StatusOK) != hasRoom {
				t.Fatalf("stream %d of token %d: status %d", stream, i, resp.StatusCode)
			}
			if hasRoom {
				open = append(open, resp)
			}
		}
	}
	if line, _ := bufio.NewReader(follow(operator).Body).ReadString('\n'); !strings.Contains(line, "/orders") {
		t.Errorf("the operator got %q", line)
	}
	for i := range s.cfg.Tokens {
		if s.cfg.Tokens[i].Name == "site0" {
			s.cfg.Tokens[i].Hosts = []string{"another.test"}
		}
	}
	if err := s.Apply(s.cfg); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, open[0].Body); err != nil {
		t.Errorf("the stream did not end when its token lost the host: %v", err)
	}
}
