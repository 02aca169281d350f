package admin

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestStreams(t *testing.T) {
	s, token, _ := newTestServer(t, &fakeNode{})
	for _, want := range [][]Stream{{}, {{
		Name: "dns", TCP: []string{"[::]:53"}, UDP: []string{"[::]:53"}, Names: []string{"dns.test"}, Policy: "maglev", DNSError: "timeout",
		Refused: map[string]uint64{"access": 1}, Dropped: map[string]uint64{"send": 2},
		Endpoints: []Endpoint{{Address: "a:53", Health: "up", Breaker: "closed"}},
	}}} {
		s.sources.Streams = func() []Stream { return want }
		w := s.do(testRequest{path: "/v1/streams", authorization: "Bearer " + token})
		var got Streams
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || !cmp.Equal(got.Streams, want) {
			t.Errorf("%d: %s, %v", w.Code, w.Body, err)
		}
	}
}
