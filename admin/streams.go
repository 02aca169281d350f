package admin

import "net/http"

// Stream describes a layer 4 stream. Its counters start when the node does.
type Stream struct {
	Name            string            `json:"name"`
	TCP             []string          `json:"tcp,omitempty"`
	UDP             []string          `json:"udp,omitempty"`
	Names           []string          `json:"names,omitempty"`
	Draining        bool              `json:"draining"`
	Policy          string            `json:"policy"`
	Active          int64             `json:"active"`
	Limit           int               `json:"limit"`
	Sessions        uint64            `json:"sessions"`
	BytesToEndpoint uint64            `json:"bytes_to_endpoint"`
	BytesToClient   uint64            `json:"bytes_to_client"`
	Refused         map[string]uint64 `json:"refused,omitempty"`
	Dropped         map[string]uint64 `json:"dropped,omitempty"`
	DNSError        string            `json:"dns_error,omitempty"`
	Endpoints       []Endpoint        `json:"endpoints"`
}

// Streams is the response to GET /v1/streams.
type Streams struct {
	Streams []Stream `json:"streams"`
}

func (s *Server) listStreams(w http.ResponseWriter, _ *http.Request) {
	list := []Stream{}
	if s.sources.Streams != nil {
		list = append(list, s.sources.Streams()...)
	}
	writeJSON(w, http.StatusOK, Streams{list})
}
