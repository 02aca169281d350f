package publish

// Parsed rules take several times the size of their files, so their total memory is limited.

import (
	"slices"
	"sync"
	"weak"

	"edgecdn/publish/rules"
)

// Memory limits for the parsed rules of all versions on a node.
const (
	ruleBytesMax        = 128 << 20
	previewRuleBytesMax = 32 << 20
)

// parsersMax limits the versions whose rules are parsed at once.
const parsersMax = 2

// ruleCache lists the manifests that have parsed rules, the oldest first.
type ruleCache struct {
	parserSlots chan struct{} // a semaphore; acquired after Site.parseLock

	mu      sync.Mutex
	entries []ruleCacheEntry
}

type ruleCacheEntry struct {
	manifest weak.Pointer[manifest] // weak, so that dropped versions can be freed
	bytes    int
}

// cacheRules stores set in m. Above the memory limit it evicts the oldest rules, which are parsed again
// on their next use.
func (s *Sites) cacheRules(m *manifest, set *rules.Set) {
	remaining, c := ruleBytesMax-set.Bytes(), &s.rules
	if s.holdsPreviews() {
		remaining = previewRuleBytesMax - set.Bytes()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, e := range slices.Backward(c.entries) {
		if old := e.manifest.Value(); old == nil || old == m {
			c.entries = slices.Delete(c.entries, i, i+1)
		} else if remaining -= e.bytes; remaining < 0 {
			old.parsedRules.Store(nil)
			s.stats.RulesEvicted.Add(1)
			c.entries = slices.Delete(c.entries, i, i+1)
		}
	}
	m.parsedRules.Store(set)
	c.entries = append(c.entries, ruleCacheEntry{weak.Make(m), set.Bytes()})
}
