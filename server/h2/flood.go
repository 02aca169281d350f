package h2

// flood.go limits frames that are cheap for a client to send but costly to handle. Each kind has a
// budget that refills over time, so well-behaved clients never reach it. Serving a client also grants
// it budget for the frames that the responses cause.

import "time"

const (
	// floodBurst is how many frames of each kind a client may send at once. floodRate is the refill per
	// second.
	floodBurst, floodRate = 1000, 100
	// resetBurst and resetRate apply to stream resets instead. A browser that leaves a page resets its
	// pending requests, up to one or two hundred.
	resetBurst, resetRate = 400, 50
	// windowUpdatesPerGrant is how many WINDOW_UPDATE frames are granted for each request and for each
	// dataBytesPerGrant of DATA. A client may send them much later, when it consumes the data, so
	// grants accumulate up to windowGrantMax.
	windowUpdatesPerGrant, dataBytesPerGrant = 4, 512
	windowGrantMax                           = 1 << 20
	// pingsPerFlush is how many PING frames are granted for each flush of a long-lived exchange: one
	// for each DATA frame that it may send. These PINGs come promptly, so grants accumulate only up to
	// floodBurst.
	pingsPerFlush = 2
)

type floodBudget struct {
	spent      int32 // negative if more was granted than spent
	lastRefill time.Time
}

type floodBudgets [floodKinds]floodBudget

// spend takes one unit from the budget for kind. It returns false if the budget is exhausted.
func (b *floodBudgets) spend(kind int, now time.Time) bool {
	bucket := &b[kind]
	burst, rate := int32(floodBurst), int64(floodRate)
	if kind == floodReset {
		burst, rate = resetBurst, resetRate
	}
	if bucket.spent < burst {
		if bucket.spent == 0 {
			bucket.lastRefill = now
		}
		bucket.spent++
		return true
	}
	refill := int64(now.Sub(bucket.lastRefill)) * rate / int64(time.Second)
	if refill <= 0 {
		return false
	}
	bucket.lastRefill = now
	bucket.spent = int32(max(int64(bucket.spent)-refill, 0)) + 1
	return true
}

// grant adds n units to the budget for kind, which may then exceed its burst.
func (b *floodBudgets) grant(kind int, n int) {
	limit := windowGrantMax
	switch kind {
	case floodPing:
		limit = floodBurst
	case floodReset:
		limit = resetBurst
	}
	b[kind].spent = max(b[kind].spent-int32(min(n, limit)), -int32(limit))
}
