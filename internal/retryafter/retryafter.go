// Package retryafter reads the Retry-After header (RFC 9110 10.2.3).
package retryafter

import (
	"net/http"
	"strconv"
	"time"
)

// Parse returns the delay that a value states, in seconds or as a date. The delay is 0 for a date before now.
// Parse reports false if the value is empty or invalid.
func Parse(value string, now time.Time) (time.Duration, bool) {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second, true
	}
	date, err := http.ParseTime(value)
	if err != nil {
		return 0, false
	}
	return max(0, date.Sub(now)), true
}
