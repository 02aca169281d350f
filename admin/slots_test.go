package admin

import (
	"io"
	"net/http"
	"sync"
	"testing"
)

func TestSlotsOfSeveralTokens(t *testing.T) {
	s := slotsFor(8)
	var held []*credential
	for i, want := range []int{8, 4, 0} {
		c := &credential{hash: [32]byte{byte(i)}}
		got := 0
		for got <= want && s.acquire(c) {
			got++
			held = append(held, c)
		}
		if got != want {
			t.Errorf("token %d got %d slots, want %d", i, got, want)
		}
	}
	for _, c := range held {
		s.release(c)
	}
	if s.total != 0 || len(s.byToken) != 0 {
		t.Errorf("%d slots of %d tokens remain, want none", s.total, len(s.byToken))
	}
}

// stallBodies starts count requests whose bodies do not end before the returned function is called.
func stallBodies(s *Server, request testRequest, count int) (end func()) {
	var requests sync.WaitGroup
	var bodies []io.Closer
	for range count {
		body, w := io.Pipe()
		bodies = append(bodies, w)
		r := request.build()
		r.Body = body
		requests.Go(func() {
			s.serve(r)
			body.Close()
		})
		io.WriteString(w, "{") // returns when the handler reads, or has ended
	}
	return func() {
		for _, body := range bodies {
			body.Close()
		}
		requests.Wait()
	}
}

func TestOneTokenLeavesRoomForOthers(t *testing.T) {
	for _, tt := range []struct {
		scope, path, body string
		perToken, refusal int
	}{
		{"requests", "/v1/explain", `{"url":"https://a.test/"}`, explainsPerTenantMax, 429},
		{"purge", "/v1/purges", `{"hosts":["a.test"]}`, purgeBodiesMax, 503},
		{"measures", "/v1/measures", "", requestsPerTenantMax, 429},
	} {
		s, _, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
		requestOf := func(name string) testRequest {
			token := addToken(t, s, Token{Name: name, Scopes: []string{tt.scope}, Hosts: []string{"a.test"}})
			return testRequest{method: "POST", path: tt.path, body: tt.body, authorization: "Bearer " + token}
		}
		flood, other := requestOf("flood"), requestOf("other")
		end := stallBodies(s, flood, tt.perToken)
		if tt.body == "" { // the limit covers all requests
			flood.method, other.method = "GET", "GET"
		}
		if w := s.do(flood); w.Code != tt.refusal || w.Header().Get("Retry-After") == "" {
			t.Errorf("%s beyond the token's limit: %d %.200s", tt.path, w.Code, w.Body)
		}
		if w := s.do(other); w.Code >= http.StatusMultipleChoices {
			t.Errorf("%s of another token: %d %.200s", tt.path, w.Code, w.Body)
		}
		end()
		if w := s.do(flood); w.Code >= http.StatusMultipleChoices {
			t.Errorf("%s after the flood: %d %.200s", tt.path, w.Code, w.Body)
		}
	}
}
