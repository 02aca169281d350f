package explain

// bypass.go finds the line of the configuration that makes a request bypass the cache.

import (
	"sync"

	"edgecdn/admin/view"
	"edgecdn/config"
	"edgecdn/request/route"
)

// bypassLinesMax limits the cached results. At the limit the cache is cleared.
const bypassLinesMax = 1024

// BypassLines caches the results of bypassLine for one configuration. The zero value is ready
// to use.
type BypassLines struct {
	mu              sync.Mutex
	cfg             *config.Config
	positionByRoute map[routeIdentity]string
}

type routeIdentity struct {
	host, pattern string
	hostIndex     int
	matchedRules  uint64
	temporary     bool
}

// Lookup returns the file and line of the cache.bypass that applies to r, or "".
func (b *BypassLines) Lookup(cfg *config.Config, r *route.Route) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.cfg != cfg || len(b.positionByRoute) >= bypassLinesMax {
		b.cfg, b.positionByRoute = cfg, map[routeIdentity]string{}
	}
	id := routeIdentity{r.Host, r.Pattern, r.HostIndex, r.MatchedRules, r.BypassIsTemporary}
	line, ok := b.positionByRoute[id]
	if !ok {
		line = bypassLine(cfg, r)
		b.positionByRoute[id] = line
	}
	return line
}

func bypassLine(cfg *config.Config, r *route.Route) (line string) {
	if r.BypassIsTemporary {
		return view.ByMeasure
	}
	for _, p := range policiesOf(cfg, r) {
		if bypass := p.Cache.Bypass; bypass != nil && (!p.isParentRoute || p.passesOnBypass(r)) {
			if line = ""; *bypass {
				line = cfg.Position(p.path + ".cache.bypass")
			}
		}
	}
	return line
}
