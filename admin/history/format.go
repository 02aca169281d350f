package history

// A record is lines of tab-separated fields in one zstd frame with a checksum. docs/internals/formats.md
// lists them. JSON would be too slow: a week of 200 hosts has half a million lines.

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"edgecdn/admin/view"
)

const (
	formatVersion = 1
	// separator stands before and after each frame, so that damage ends there. It is a skippable frame
	// (RFC 8878 3.1.2), which lets zstdcat print a file.
	separator      = "\x5e\x2a\x4d\x18\x0c\x00\x00\x00edge-history"
	recordBytesMax = 16 << 20
)

var (
	errDamaged     = errors.New("damaged record")
	errNewerFormat = errors.New("record of a newer release")
)

// hasTotals reports whether a stored record belongs in the file of totals, and not in that of lists.
func (r *record) hasTotals() bool { return len(r.rows) == 0 }

func (r *record) text() (b []byte) {
	line := func(kind string, fields ...any) {
		b = append(b, kind...)
		for _, field := range fields {
			b = append(append(b, '\t'), view.Printable(fmt.Sprint(field))...) // escapes tabs and line ends
		}
		b = append(b, '\n')
	}
	line("record", formatVersion, r.Start, r.End, r.peerBytes, r.unreadable)
	for _, h := range r.hosts {
		line("host", h.Name, h.Requests, h.Hits, h.ClientErrors, h.ServerErrors, h.Bytes)
	}
	if r.hasTotals() {
		line("origins", r.originUsage.Gap.Start, r.originUsage.Gap.End)
	}
	for _, o := range r.originUsage.Origins {
		line("origin", o.Name, o.Requests, o.Bytes)
	}
	for _, p := range r.problems {
		fields := []any{p.Since.Unix(), p.Until.Unix(), p.Level, p.What, p.Detail}
		if p.Code != "" {
			fields = append(fields, p.Code)
		}
		for _, subject := range p.Subjects {
			fields = append(fields, subject)
		}
		line("problem", fields...)
	}
	for _, e := range r.events {
		line("event", e.Time.Unix(), e.Kind, e.What, e.Detail)
	}
	for _, row := range r.rows {
		line("top", row.List, row.Count, row.Route, row.Host, row.Key, row.Scheme, row.Why)
	}
	return b
}

// frame returns text as it is stored. The encoder is used too rarely to keep in memory.
func frame(text []byte) []byte {
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithWindowSize(64<<10), zstd.WithLowerEncoderMem(true)) // the options are valid
	return append(encoder.EncodeAll(text, []byte(separator)), separator...)
}

// fields reads the fields of a line.
type fields struct {
	rest    string
	invalid bool
}

func (f *fields) text() (field string) {
	end := strings.IndexByte(f.rest, '\t')
	if end < 0 {
		end = len(f.rest)
	}
	field, f.rest = f.rest[:end], f.rest[min(end+1, len(f.rest)):]
	return field
}

// number finds and converts a field in one pass, because queries spend most of their time here.
func (f *fields) number() (n uint64) {
	const digitsMax = 18 // cannot overflow
	s, end := f.rest, 0
	for ; end < len(s) && s[end]-'0' <= 9; end++ {
		n = 10*n + uint64(s[end]-'0')
	}
	f.invalid = f.invalid || end == 0 || end > digitsMax || (end < len(s) && s[end] != '\t')
	f.rest = s[min(end+1, len(s)):]
	return n
}

func (f *fields) seconds() int64 { return min(int64(f.number()), secondsMax) }

func (f *fields) problem() Problem {
	p := Problem{Since: utc(f.seconds()), Until: utc(f.seconds()), Level: f.text(), What: f.text(), Detail: f.text()}
	p.Code = f.text()
	for f.rest != "" {
		p.Subjects = append(p.Subjects, f.text())
	}
	return p
}

// parse replaces r and reuses its slices. It ignores unknown lines, and further fields in a line.
func (r *record) parse(text string) error {
	*r = record{hosts: r.hosts[:0], rows: r.rows[:0], originUsage: originUsage{Origins: r.originUsage.Origins[:0]}}
	var f fields
	knowsOrigins := false
	for f.rest = range strings.SplitSeq(text, "\n") {
		switch f.text() {
		case "record":
			if f.number() > formatVersion {
				return errNewerFormat
			}
			r.Start, r.End, r.peerBytes, r.unreadable = f.seconds(), f.seconds(), f.number(), f.number()
		case "host":
			r.hosts = append(r.hosts, Host{f.text(), Counts{f.number(), f.number(), f.number(), f.number(), f.number()}})
		case "origins":
			knowsOrigins = true
			r.originUsage.Gap = span{f.seconds(), f.seconds()}
		case "origin":
			r.originUsage.Origins = append(r.originUsage.Origins, Origin{f.text(), f.number(), f.number()})
		case "problem":
			f.rest = strings.Clone(f.rest) // problems outlive the text
			r.problems = append(r.problems, f.problem())
		case "event":
			f.rest = strings.Clone(f.rest)
			r.events = append(r.events, Event{Time: utc(f.seconds()), Kind: EventKind(f.text()), What: f.text(), Detail: f.text()})
		case "top":
			r.rows = append(r.rows, view.IntervalRow{List: f.text(), Count: f.number(), Route: f.text(), Host: f.text(), Key: f.text(), Scheme: f.text(), Why: f.text()})
		}
	}
	if f.invalid || !r.valid() || r.End > r.day().End {
		return errDamaged
	}
	if !knowsOrigins && r.hasTotals() {
		r.originUsage.Gap = r.span
	}
	return nil
}

func utc(seconds int64) time.Time { return time.Unix(seconds, 0).UTC() }
