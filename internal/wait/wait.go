// Package wait has a sleep that a context can end.
package wait

import (
	"context"
	"time"
)

// For sleeps for d, and returns false if ctx ends first.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
