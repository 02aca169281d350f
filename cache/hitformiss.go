package cache

import "time"

const (
	hitForMissSlots = 1 << 14
	// hitForMissTime is how long an uncacheable answer keeps its URL's requests
	// from waiting for each other.
	hitForMissTime = time.Minute
	// hitForMissErrorTime is the same after a server's error, which says nothing of
	// what comes when the origin has recovered.
	hitForMissErrorTime = time.Second
)

// hitForMiss remembers keys whose last answer could not be stored (hit-for-miss),
// so that their requests do not queue up behind one another for nothing. A fixed
// table: two keys in one slot forget each other, which costs a wait and no more.
// The zero value is ready; the Cache's mutex guards it.
type hitForMiss struct {
	slots []hitForMissMark
}

type hitForMissMark struct {
	lo    uint64
	until int64
	why   string
}

func (m *hitForMiss) set(lo uint64, until time.Time, why string) {
	if m.slots == nil {
		m.slots = make([]hitForMissMark, hitForMissSlots)
	}
	m.slots[lo%hitForMissSlots] = hitForMissMark{lo, until.UnixNano(), why}
}

func (m *hitForMiss) reason(lo uint64, now time.Time) string {
	if m.slots == nil {
		return ""
	}
	if s := m.slots[lo%hitForMissSlots]; s.lo == lo && now.UnixNano() < s.until {
		return s.why
	}
	return ""
}
