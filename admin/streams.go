package admin

import "net/http"

// Stream describes a layer 4 stream. Its counters start when the node does.
type Stream struct {
	Name            string            `json:"name"`                // The configured name.
	TCP             []string          `json:"tcp,omitempty"`       // TCP addresses, as bound.
	UDP             []string          `json:"udp,omitempty"`       // UDP addresses, as bound.
	Names           []string          `json:"names,omitempty"`     // Server names on the HTTPS port.
	Draining        bool              `json:"draining"`            // The stream was removed and still has sessions.
	Policy          string            `json:"policy"`              // The load balancing policy.
	Active          int64             `json:"active"`              // Open sessions.
	Limit           int               `json:"limit"`               // Maximum number of open sessions.
	Sessions        uint64            `json:"sessions"`            // Sessions since startup.
	BytesToEndpoint uint64            `json:"bytes_to_endpoint"`   // Payload bytes forwarded to endpoints.
	BytesToClient   uint64            `json:"bytes_to_client"`     // Payload bytes forwarded to clients.
	Refused         map[string]uint64 `json:"refused,omitempty"`   // Refused connections and datagrams, by reason.
	Dropped         map[string]uint64 `json:"dropped,omitempty"`   // Datagrams that were not forwarded, by reason.
	DNSError        string            `json:"dns_error,omitempty"` // Why the last DNS lookup of endpoints failed.
	// The endpoints. Their requests field counts how often each was chosen.
	Endpoints []Endpoint `json:"endpoints"`
}

// Streams is the response to GET /v1/streams.
type Streams struct {
	Streams []Stream `json:"streams"` // Sorted by name.
}

func (s *Server) listStreams(w http.ResponseWriter, _ *http.Request) {
	list := []Stream{}
	if s.sources.Streams != nil {
		list = append(list, s.sources.Streams()...)
	}
	writeJSON(w, http.StatusOK, Streams{list})
}
