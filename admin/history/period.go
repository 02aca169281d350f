package history

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"edgecdn/internal/unit"
)

const (
	secondsMax = 1 << 37 // in the year 6325
	pointsMax  = 400     // of a series
)

// Period is a time range as an operator types it. The zero value is the current month.
type Period struct{ Since, Until, Month string }

// Resolve returns the start and end of p. Months are in UTC, and other times without an offset in the
// location of now. An error begins with the name of the field.
func (p Period) Resolve(now time.Time) (since, until time.Time, err error) {
	since, until = time.Date(now.UTC().Year(), now.UTC().Month(), 1, 0, 0, 0, 0, time.UTC), now.Add(time.Second)
	switch {
	case p.Month != "" && p.Since+p.Until != "":
		err = errors.New("month cannot be combined with since or until")
	case p.Month != "":
		if since, err = time.Parse("2006-1", strings.TrimSpace(p.Month)); err != nil {
			err = fmt.Errorf("month %.80q is not a month such as 2026-12", p.Month)
		}
		until = since.AddDate(0, 1, 0)
	case p.Since != "":
		if since, err = parseTime("since", p.Since, now, now.AddDate(0, 0, -1)); err == nil && p.Until != "" {
			until, err = parseTime("until", p.Until, now, since)
		}
	case p.Until != "":
		err = errors.New("since is required with until")
	}
	if err == nil && (!since.Before(until) || !intervalsOf(since, until).valid()) {
		err = fmt.Errorf("since %s until %s is not a valid period", since.Format(time.RFC3339), until.Format(time.RFC3339))
	}
	return since, until, err
}

// parseTime reads an age, a word, a date with an optional time, or a time of day: the first that follows after.
func parseTime(name, text string, now, after time.Time) (time.Time, error) {
	switch text = strings.TrimSpace(text); text {
	case "now":
		return now, nil
	case "today":
		text = now.Format(time.DateOnly)
	case "yesterday":
		text = now.AddDate(0, 0, -1).Format(time.DateOnly)
	}
	if age, err := unit.ParseDuration(text); err == nil {
		return now.Add(-age.Abs()), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-1-2T15:04Z07:00", "2006-1-2T15:04:05", "2006-1-2T15:04", "2006-1-2", "15:04:05", "15:04"} {
		t, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), now.Location())
		if err != nil {
			continue
		}
		if strings.HasPrefix(layout, "15") {
			year, month, day := after.Date()
			if t = time.Date(year, month, day, t.Hour(), t.Minute(), t.Second(), 0, after.Location()); !t.After(after) {
				t = t.AddDate(0, 0, 1)
			}
		}
		return t, nil
	}
	return now, fmt.Errorf("%s %.80q is not a time such as 12h, 7d, 02:00, 2026-12-24 or 2026-12-24T02:00:00Z", name, text)
}

// intervalsOf returns the intervals that a period touches.
func intervalsOf(since, until time.Time) span {
	return span{since.Truncate(interval).Unix(), until.Add(interval - 1).Truncate(interval).Unix()}
}

// valid reports whether s consists of whole intervals.
func (s span) valid() bool {
	return 0 <= s.Start && s.Start < s.End && s.End < secondsMax && s.Start%intervalSeconds == 0 && s.End%intervalSeconds == 0
}

// step returns the seconds per point of a series for s.
func (s span) step() int64 {
	return ((s.End-s.Start-1)/(pointsMax*intervalSeconds) + 1) * intervalSeconds
}

func (s span) newSeries() []Counts { return make([]Counts, (s.End-s.Start-1)/s.step()+1) }
