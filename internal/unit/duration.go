package unit

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// durationUnits maps the accepted spellings of time units to their lengths.
var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond,
	"us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "msec": time.Millisecond,
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day,
	"w": 7 * day, "week": 7 * day, "weeks": 7 * day,
}

const day = 24 * time.Hour

// ParseDuration extends time.ParseDuration with days, weeks, spelled-out or upper-case units, and
// spaces: "1d", "90 s", "1h 30m", "5min".
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	errInvalid := fmt.Errorf("%q is not a duration: write numbers with units, such as 500ms, 10s, 5m, 1h30m or 7d", text)
	rest, negative := strings.CutPrefix(strings.TrimSpace(text), "-")
	if rest == "" {
		return 0, errInvalid
	}
	total := 0.0
	for rest != "" {
		unit := strings.TrimLeft(rest, "0123456789.")
		n, err := strconv.ParseFloat(rest[:len(rest)-len(unit)], 64)
		if err != nil {
			return 0, errInvalid
		}
		unit = strings.TrimLeft(unit, " ")
		end := strings.IndexAny(unit, "0123456789. ")
		if end < 0 {
			end = len(unit)
		}
		size, ok := durationUnits[unit[:end]]
		if !ok && unit[:end] != "M" { // "M" could mean months
			size, ok = durationUnits[strings.ToLower(unit[:end])]
		}
		if !ok {
			return 0, errInvalid
		}
		total += n * float64(size)
		rest = strings.TrimLeft(unit[end:], " ")
	}
	if total >= math.MaxInt64 {
		return 0, errInvalid
	}
	if negative {
		total = -total
	}
	return time.Duration(total), nil
}
