package node

import (
	"testing"
	"time"

	"edgecdn/purge"
)

func TestPurgeLogProblems(t *testing.T) {
	var s purge.Stats
	now := time.Now()
	wantProblems(t, purgeLogProblems(&s, time.Time{}, now))
	wantProblems(t, purgeLogProblems(&s, now, now.Add(59*time.Minute)),
		"warning | the purge log was damaged, so the cache was emptied | check the data directory's disk")
	s.EntriesDamaged.Add(2)
	wantProblems(t, purgeLogProblems(&s, now, now.Add(61*time.Minute)),
		"warning | the purge log is damaged | 2 purges cannot be read; check the data directory's disk: the next start may empty the cache")
}
