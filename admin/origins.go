package admin

// origins.go serves the state of the origins and their endpoints.

import (
	"net/http"
	"time"
)

// Origin is one configured origin.
type Origin struct {
	Name string `json:"name"` // The configured name.
	// The load balancing policy.
	Policy string `json:"policy" jsonschema:"enum=ewma,enum=round-robin,enum=least-connections,enum=maglev"`
	// Requests in flight.
	Active int `json:"active" jsonschema:"minimum=0"`
	// Queued requests.
	Waiting int `json:"waiting" jsonschema:"minimum=0"`
	// Maximum number of requests in flight.
	Concurrency int        `json:"concurrency" jsonschema:"minimum=0"`
	Retries     uint64     `json:"retries"`             // Number of retries.
	Hedges      uint64     `json:"hedges"`              // Number of hedged requests.
	Resolved    *time.Time `json:"resolved,omitempty"`  // Time of the last DNS lookup.
	DNSError    string     `json:"dns_error,omitempty"` // Why the last DNS lookup failed.
	Endpoints   []Endpoint `json:"endpoints"`
}

// Endpoint is one of an origin's addresses.
type Endpoint struct {
	Address string `json:"address"` // Host and port.
	// Weight among endpoints of the same priority.
	Weight int `json:"weight" jsonschema:"minimum=0"`
	// Priority 0 is tried first.
	Priority   int  `json:"priority" jsonschema:"minimum=0"`
	Discovered bool `json:"discovered"` // The endpoint was discovered through DNS.
	// Health check result; unprobed if no health check is configured.
	Health     string `json:"health" jsonschema:"enum=up,enum=down,enum=unprobed"`
	ProbeError string `json:"probe_error,omitempty"` // Error of the last health check.
	// Why the endpoint is down, by health checks or by requests. Omitted unless it is.
	Error string    `json:"error,omitempty"`
	Since time.Time `json:"since"` // When the health last changed.
	// Circuit breaker state.
	Breaker   string     `json:"breaker" jsonschema:"enum=closed,enum=open,enum=half-open"`
	OpenUntil *time.Time `json:"open_until,omitempty"` // When the open circuit breaker allows a test request.
	// Effective fraction of its weight; below 1 during slow start.
	Share float64 `json:"share" jsonschema:"maximum=1,minimum=0"`
	// Requests in flight.
	Active   int    `json:"active" jsonschema:"minimum=0"`
	Requests uint64 `json:"requests"` // Requests since the endpoint was added.
	Failures uint64 `json:"failures"` // Failed requests since the endpoint was added.
	// Average wait for the response header in the last few successful requests, in milliseconds.
	LatencyMS float64 `json:"latency_ms" jsonschema:"minimum=0"`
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
