package publish

// Parsed rules take several times the size of their files, so only so many stay in memory.

import (
	"slices"
	"sync"
	"weak"

	"edgecdn/publish/rules"
)

// The memory for the parsed rules of all versions on a node.
const (
	ruleBytesMax        = 128 << 20
	previewRuleBytesMax = 32 << 20
)

// parsersMax limits the versions whose rules are parsed at once.
const parsersMax = 2

// ruleCache lists the manifests that have parsed rules, the oldest first.
type ruleCache struct {
	parsers chan struct{} // slots; taken after Site.parsing

	mu      sync.Mutex
	entries []ruleCacheEntry
}

type ruleCacheEntry struct {
	manifest weak.Pointer[manifest] // a dropped version leaves by itself
	bytes    int
}

// keepRules gives m its rules. Beyond the limit it drops the oldest, which are parsed again on
// their next use.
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
			old.parsed.Store(nil)
			s.stats.RulesEvicted.Add(1)
			c.entries = slices.Delete(c.entries, i, i+1)
		}
	}
	m.parsed.Store(set)
	c.entries = append(c.entries, ruleCacheEntry{weak.Make(m), set.Bytes()})
}
