package node

// refreshes.go reports origins whose 500s are hidden by stale responses. They count against no endpoint.

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"edgecdn/admin/view"
	"edgecdn/request/message"
)

const (
	failedPathsMin = 3
	// Failures must span refreshFailureSpan, which a short deploy does not. After refreshFailureTTL without
	// another, they are forgotten.
	refreshFailureSpan = 10 * time.Second
	refreshFailureTTL  = 5 * time.Minute
	// refreshProblemTTL ends the problem on a site that is too quiet to show its recovery.
	refreshProblemTTL = 30 * time.Second
)

// refreshMonitor holds, by origin, the refreshes that have failed since its last successful fill.
type refreshMonitor struct {
	mu       sync.Mutex
	byOrigin map[string]failedRefreshes
}

type failedRefreshes struct {
	first, last time.Time
	status      int
	paths       []string // distinct, up to failedPathsMin
}

// observe is cache.Config.ObserveFill. Only stored paths count, so scanners cannot cause a problem.
func (m *refreshMonitor) observe(r *message.Request, status int, isRefresh bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if status < 400 {
		delete(m.byOrigin, r.Route.Origin)
	}
	if status < 500 || !isRefresh {
		return
	}
	f := m.byOrigin[r.Route.Origin]
	if time.Since(f.last) >= refreshFailureTTL {
		f = failedRefreshes{first: time.Now()}
	}
	f.last, f.status = time.Now(), status
	if path, _, _ := strings.Cut(r.Host+r.Target, "?"); len(f.paths) < failedPathsMin && !slices.Contains(f.paths, path) {
		f.paths = append(f.paths, path)
	}
	if m.byOrigin == nil {
		m.byOrigin = map[string]failedRefreshes{}
	}
	m.byOrigin[r.Route.Origin] = f
}

func (m *refreshMonitor) problems(origin string) []view.Problem {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.byOrigin[origin]
	if len(f.paths) < failedPathsMin || f.last.Sub(f.first) < refreshFailureSpan || time.Since(f.last) >= refreshProblemTTL {
		return nil
	}
	detail := fmt.Sprintf("status %d for several stored paths, and no success; clients may get stale responses", f.status)
	p := refreshesFail.Problem(detail, f.first, origin)
	p.LastSeen = f.last
	return []view.Problem{p}
}
