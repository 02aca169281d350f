package h2

// flood.go bounds what costs a client little and us more. Each kind has a budget
// that time refills, so that whoever uses the protocol as it is meant never
// notices. Work done for the client refills what that work calls for.

import "time"

const (
	// floodBurst is what a client may do of each kind at once, floodRate how much
	// of it comes back in a second.
	floodBurst, floodRate = 1000, 100
	// resetBurst and resetRate are those of resets: a browser that leaves a page
	// resets what it had asked for, a hundred streams or two.
	resetBurst, resetRate = 400, 50
	// windowGrant is how many WINDOW_UPDATE frames each request and each 512 bytes
	// of DATA call for. They may come long after the bytes, when the client reads
	// what it has received, so that grants add up; windowGrantMax of them at most.
	windowGrant, windowGrantBytes = 4, 512
	windowGrantMax                = 1 << 20
	// pingGrant is how many PING frames each flush of a lasting exchange calls for: one for
	// each DATA frame that it may have. They come at once, so only floodBurst of them add up.
	pingGrant = 2
)

type budget struct {
	spent    int32 // below zero where more was granted
	refilled time.Time
}

type budgets [floodKinds]budget

// spend takes one of a kind; false where nothing is left.
func (b *budgets) spend(kind int, now time.Time) bool {
	bucket := &b[kind]
	burst, rate := int32(floodBurst), int64(floodRate)
	if kind == floodReset {
		burst, rate = resetBurst, resetRate
	}
	if bucket.spent < burst {
		if bucket.spent == 0 {
			bucket.refilled = now
		}
		bucket.spent++
		return true
	}
	refill := int64(now.Sub(bucket.refilled)) * rate / int64(time.Second)
	if refill <= 0 {
		return false
	}
	bucket.refilled = now
	bucket.spent = int32(max(int64(bucket.spent)-refill, 0)) + 1
	return true
}

// grant gives some of a kind back, or beforehand.
func (b *budgets) grant(kind int, n int) {
	limit := windowGrantMax
	switch kind {
	case floodPing:
		limit = floodBurst
	case floodReset:
		limit = resetBurst
	}
	b[kind].spent = max(b[kind].spent-int32(min(n, limit)), -int32(limit))
}
