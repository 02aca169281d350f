package message

// date.go parses HTTP dates (RFC 9110 5.6.7). An invalid date must count as expired (RFC 9111 4.2, 5.3),
// but package time accepts one-digit hours, extra spaces, fractions and any zone name.

import (
	"strings"
	"time"
)

// The date layouts, without the zone.
const (
	dateIMF     = "Mon, 02 Jan 2006 15:04:05"
	dateRFC850  = "Monday, 02-Jan-06 15:04:05"
	dateASCTime = "Mon Jan _2 15:04:05 2006"
)

// ParseDate parses any of the three HTTP date formats. Names are case-insensitive, and the only valid zone
// is GMT (RFC 9111 4.2).
func ParseDate(s string) (time.Time, bool) {
	if t, ok := parseUsualDate(s); ok {
		return t, true
	}
	return parseAnyDate(s)
}

// parseUsualDate parses only what FormatDate writes. A revalidation reads eight dates, and package time reads
// RFC 3339 several times faster than other layouts.
func parseUsualDate(s string) (t time.Time, ok bool) {
	if len(s) != len(dateIMF+" GMT") || s[3:5] != ", " || s[7] != ' ' || s[11] != ' ' || s[16] != ' ' || s[25:] != " GMT" {
		return t, false
	}
	month := strings.Index("Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec ", s[8:12])
	weekday := strings.Index("Mon,Tue,Wed,Thu,Fri,Sat,Sun,", s[:4])
	if month < 0 || weekday < 0 || s[19] != ':' || s[22] != ':' {
		return t, false
	}
	month = month/4 + 1
	text := [...]byte{
		s[12], s[13], s[14], s[15], '-', byte('0' + month/10), byte('0' + month%10), '-', s[5], s[6], 'T',
		s[17], s[18], ':', s[20], s[21], ':', s[23], s[24], 'Z',
	}
	err := t.UnmarshalText(text[:])
	return t, err == nil
}

func parseAnyDate(s string) (time.Time, bool) {
	layout := dateASCTime
	if local, zone := cutZone(s); zone {
		if s, layout = local, dateIMF; len(s) != len(dateIMF) {
			layout = dateRFC850
		}
	}
	_, got, _ := strings.Cut(s, ",")
	_, want, hasComma := strings.Cut(layout, ",")
	if !hasComma {
		got, want = s, layout
	}
	if !matchesSpacing(got, want) {
		return time.Time{}, false
	}
	t, err := time.Parse(layout, s)
	return t, err == nil
}

// ParseDateAt is ParseDate for a date that may be in the future. A two-digit year is at most 50 years
// after now.
func ParseDateAt(s string, now time.Time) (time.Time, bool) {
	t, ok := ParseDate(s)
	if weekday, _, cut := strings.Cut(s, ","); !ok || !cut || len(weekday) == len("Mon") {
		return t, ok
	}
	limit := now.AddDate(50, 0, 0)
	if t.After(limit) {
		return t.AddDate(-100, 0, 0), true
	}
	if later := t.AddDate(100, 0, 0); !later.After(limit) {
		return later, true
	}
	return t, true
}

// matchesSpacing reports whether s has the length and the space positions of layout.
func matchesSpacing(s, layout string) bool {
	if len(s) != len(layout) {
		return false
	}
	for i := range len(s) {
		if (s[i] == ' ') != (layout[i] == ' ') && layout[i] != '_' {
			return false
		}
	}
	return true
}

// cutZone removes the " GMT" suffix.
func cutZone(s string) (local string, ok bool) {
	const zone = " GMT"
	n := len(s) - len(zone)
	if n < 0 || !strings.EqualFold(s[n:], zone) {
		return s, false
	}
	return s[:n], true
}

// FormatDate returns t as an HTTP date.
func FormatDate(t time.Time) string { return t.UTC().Format(dateIMF + " GMT") }
