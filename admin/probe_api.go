package admin

import (
	"context"
	"net/http"
	"time"
)

// probeTimeout limits one probe, including its body.
const probeTimeout = 20 * time.Second

// Probe is the result of a request that bypassed the cache. It never includes the body.
type Probe struct {
	// Status is 0 if there was no response.
	Status int `json:"status"`
	// Detail names the route's origin, or explains why the node responded itself.
	Detail string `json:"detail"`
	// Error explains why the response is missing or incomplete.
	Error string `json:"error,omitempty"`
}

func (s *Server) probe(w http.ResponseWriter, r *http.Request) {
	q, ok := readExplainQuery(w, r)
	if !ok {
		return
	}
	parsed, err := q.Parse()
	switch {
	case err != nil:
		writeError(w, http.StatusBadRequest, err)
	case parsed.Method != http.MethodGet:
		writeProblem(w, http.StatusBadRequest, "the method of a probe must be GET")
	case s.viewOrError(w) != nil:
		ctx, cancel := context.WithTimeout(r.Context(), probeTimeout)
		defer cancel()
		writeJSON(w, http.StatusOK, s.sources.Probe(ctx, parsed))
	}
}
