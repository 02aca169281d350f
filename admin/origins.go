package admin

// origins.go serves the state of the origins and their endpoints.

import (
	"net/http"
	"time"
)

// Origin is one configured origin.
type Origin struct {
	Name        string     `json:"name"`
	Policy      string     `json:"policy"`
	Active      int        `json:"active"`
	Waiting     int        `json:"waiting"`
	Concurrency int        `json:"concurrency"`
	Retries     uint64     `json:"retries"`
	Hedges      uint64     `json:"hedges"`
	Resolved    *time.Time `json:"resolved,omitempty"`
	DNSError    string     `json:"dns_error,omitempty"`
	Endpoints   []Endpoint `json:"endpoints"`
}

// Endpoint is one of an origin's addresses.
type Endpoint struct {
	Address    string     `json:"address"`
	Weight     int        `json:"weight"`
	Priority   int        `json:"priority"`
	Discovered bool       `json:"discovered"`
	Health     string     `json:"health"`
	ProbeError string     `json:"probe_error,omitempty"`
	Error      string     `json:"error,omitempty"` // why it is down
	Since      time.Time  `json:"since"`
	Breaker    string     `json:"breaker"`
	OpenUntil  *time.Time `json:"open_until,omitempty"`
	Share      float64    `json:"share"`
	Active     int        `json:"active"`
	Requests   uint64     `json:"requests"`
	Failures   uint64     `json:"failures"`
	LatencyMS  float64    `json:"latency_ms"`
}

// Origins is the response to GET /v1/origins.
type Origins struct {
	Origins []Origin `json:"origins"`
}

func (s *Server) origins(w http.ResponseWriter, _ *http.Request) {
	if s.sources.DNSOnly {
		writeProblem(w, http.StatusNotFound, dnsOnlyProblem)
		return
	}
	list := s.sources.Origins()
	if list == nil {
		list = []Origin{}
	}
	writeJSON(w, http.StatusOK, Origins{list})
}
