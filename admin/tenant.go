package admin

// tenant.go has the limits of a token that may see the requests of only some hosts.

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"sync"
)

const (
	streamsPerTenantMax = 2
	// tenantStreamsMax keeps half of the viewers' streams for the operator.
	tenantStreamsMax = eventStreamsMax / 2
)

// tenantStreams counts the open viewer streams of tokens with hosts. The zero value is ready.
type tenantStreams struct {
	mu      sync.Mutex
	byToken map[[sha256.Size]byte]int
	total   int
}

// acquire reports whether the token may open another stream. If so, the caller must call release.
func (t *tenantStreams) acquire(c *credential) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.total == tenantStreamsMax || t.byToken[c.hash] == streamsPerTenantMax {
		return false
	}
	if t.byToken == nil {
		t.byToken = map[[sha256.Size]byte]int{}
	}
	t.byToken[c.hash]++
	t.total++
	return true
}

func (t *tenantStreams) release(c *credential) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total--
	t.byToken[c.hash]--
	if t.byToken[c.hash] == 0 {
		delete(t.byToken, c.hash)
	}
}

func (s *Server) refuseTenantStream(w http.ResponseWriter) {
	const text = "too many streams are open: a token with hosts may have %d, and all such tokens together %d"
	s.stats.ViewersRefused.Add(1)
	setRetryAfter(w, heartbeatInterval)
	writeProblem(w, http.StatusServiceUnavailable, fmt.Sprintf(text, streamsPerTenantMax, tenantStreamsMax))
}

// authorizeHost responds with 403 unless the request's token may see the requests of a canonical host.
func (s *Server) authorizeHost(w http.ResponseWriter, r *http.Request, host string) bool {
	c := credentialOf(r)
	if !c.coversHost(host) {
		s.forbid(w, []Scope{ScopeRequests}, fmt.Sprintf("the token %s may not see the host %.80q", c.name, host))
	}
	return c.coversHost(host)
}
