package memory

// collect.go forces garbage collections. Only a collection shows how much of the heap is in use.

import (
	"context"
	"time"
)

// pausePerCollection is the pause after a forced collection, as a multiple of its duration. So they run for at most
// a sixth of the time.
const pausePerCollection = 5

// collectOnRequest calls collect for each request, until ctx ends. It receives none during a collection or the
// pause after it, so requests must be unbuffered: a waiting one would rest on an old measurement.
func collectOnRequest(ctx context.Context, requests <-chan struct{}, collect func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-requests:
		}
		began := time.Now()
		collect()
		select {
		case <-ctx.Done():
			return
		case <-time.After(pausePerCollection * time.Since(began)):
		}
	}
}

// signal sends on c, unless that would block.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
