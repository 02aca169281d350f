package purge

import (
	"slices"

	"edgecdn/cache/purged"
)

// Limits on how far back Search reads.
const (
	searchEntriesMax = 1000
	searchTargetsMax = 50_000
)

// Search returns up to limit recent entries that contain a matching purge, newest first. Each result
// keeps only its first matching purge.
func (l *Log) Search(matches func(purged.Purge) bool, limit int) (found []Entry) {
	l.mu.Lock()
	recent := slices.Clone(l.index[max(0, len(l.index)-searchEntriesMax):])
	l.mu.Unlock()
	targets := 0
	for _, r := range slices.Backward(recent) {
		e, err := l.readEntry(&r)
		if err != nil { // the entry was trimmed or is damaged
			continue
		}
		targets += len(e.Purges)
		if i := slices.IndexFunc(e.Purges, matches); i >= 0 {
			e.Purges = e.Purges[i : i+1]
			found = append(found, e)
		}
		if len(found) == limit || targets >= searchTargetsMax {
			break
		}
	}
	return found
}
