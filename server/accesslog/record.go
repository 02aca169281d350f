package accesslog

// record.go formats access log lines, as JSON or in Apache's combined format. Values from clients are
// escaped, so that a request cannot forge a line.

import (
	"cmp"
	"net/netip"
	"strconv"
	"time"
	"unicode/utf8"

	"edgecdn/internal/trace"
	"edgecdn/request/message"
)

// Record holds the data of one log line. Its strings point into the request.
type Record struct {
	Time            time.Time // when the header had been read
	Client          netip.AddrPort
	Node, Country   string // in JSON only
	Method          string
	Scheme          string
	Host            string
	Target          string
	Version         string // such as "HTTP/1.1"
	Status          int
	Bytes           int64 // response body bytes sent
	Duration        time.Duration
	TimeToFirstByte time.Duration
	Outcome         *message.Outcome
	Route           string // the configured host's first name
	RoutePattern    string
	UserAgent       string
	Referer         string
	Aborted         bool
	Prefetch        bool
	RefusalReason   string // why edge itself refused the request
	RequestID       string
	TraceID         string // from the traceparent header
	Trace           *trace.Trace
}

// appendJSON appends a line of JSON. It omits absent values.
func appendJSON(b []byte, r *Record) []byte {
	b = append(b, `{"time":"`...)
	b = r.Time.UTC().AppendFormat(b, time.RFC3339) // the time package has a fast path for this layout
	ms := r.Time.Nanosecond() / 1e6
	b = append(b[:len(b)-1], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z')
	b = append(b, `","client":"`...)
	b = appendAddr(b, r.Client.Addr())
	b = append(b, '"')
	b = appendString(b, "country", r.Country)
	b = appendString(b, "node", r.Node)
	b = appendString(b, "method", r.Method)
	b = appendString(b, "scheme", r.Scheme)
	b = appendString(b, "host", r.Host)
	b = appendString(b, "target", r.Target)
	b = appendString(b, "protocol", r.Version)
	b = appendNumber(b, "status", int64(r.Status))
	b = appendNumber(b, "bytes", r.Bytes)
	b = appendMillis(b, "ms", r.Duration)
	b = appendMillis(b, "first_byte_ms", r.TimeToFirstByte)
	b = appendString(b, "outcome", r.Outcome.Token())
	b = appendOutcome(b, r.Outcome)
	b = appendString(b, "route", r.Route)
	b = appendString(b, "pattern", r.RoutePattern)
	b = appendString(b, "user_agent", r.UserAgent)
	b = appendString(b, "referer", r.Referer)
	b = appendString(b, "refused", r.RefusalReason)
	b = appendString(b, "id", r.RequestID)
	b = appendString(b, "trace", r.TraceID)
	if r.Trace != nil {
		b = appendFetch(b, r.Trace.Fetch())
	}
	if r.Prefetch {
		b = append(b, `,"prefetch":true`...)
	}
	if r.Aborted {
		b = append(b, `,"aborted":true`...)
	}
	return append(b, '}', '\n')
}

func appendFetch(b []byte, f trace.Fetch) []byte {
	b = appendString(b, "origin", f.Origin)
	b = appendString(b, "endpoint", f.Last().Endpoint)
	if f.TryCount > 0 {
		b = appendNumber(b, "tries", int64(f.TryCount))
	}
	if f.Origin != "" {
		b = appendMillis(b, "fetch_ms", f.Took)
	}
	b = appendString(b, "error", cmp.Or(f.Error, f.BodyError))
	b = appendString(b, "uncacheable", f.UncacheableReason)
	return appendString(b, "shared_with", f.SharedWith)
}

func appendOutcome(b []byte, o *message.Outcome) []byte {
	if o.FwdStatus != 0 {
		b = appendNumber(b, "fwd_status", int64(o.FwdStatus))
	}
	if o.HasTTL {
		b = appendNumber(b, "ttl", o.TTL)
	}
	if o.Stored {
		b = append(b, `,"stored":true`...)
	}
	if o.Collapsed {
		b = append(b, `,"collapsed":true`...)
	}
	b = appendString(b, "lasting", o.Lasting.String())
	if o.HasGRPC {
		b = appendNumber(b, "grpc_status", int64(o.GRPC))
	}
	b = appendString(b, "detail", o.Detail.String())
	return appendString(b, "tier", o.Tier)
}

// appendCombined appends a line in Apache's combined format, followed by the cache outcome.
func appendCombined(b []byte, r *Record) []byte {
	b = appendAddr(b, r.Client.Addr())
	b = append(b, " - - ["...)
	b = appendCombinedTime(b, r.Time.UTC())
	b = append(b, `] "`...)
	b = appendEscaped(b, r.Method)
	b = append(b, ' ')
	b = appendEscaped(b, r.Target)
	b = append(append(append(b, ' '), r.Version...), `" `...)
	b = append(strconv.AppendInt(b, int64(r.Status), 10), ' ')
	if r.Bytes == 0 {
		b = append(b, '-')
	} else {
		b = strconv.AppendInt(b, r.Bytes, 10)
	}
	b = append(b, ` "`...)
	b = appendEscapedOrDash(b, r.Referer)
	b = append(b, `" "`...)
	b = appendEscapedOrDash(b, r.UserAgent)
	b = append(b, `" `...)
	return append(append(b, r.Outcome.Token()...), '\n')
}

// appendCombinedTime appends t as 02/Jan/2006:15:04:05 +0000. It rearranges RFC 3339 output, which is
// much faster than a custom layout.
func appendCombinedTime(b []byte, t time.Time) []byte {
	iso := t.AppendFormat(make([]byte, 0, len(time.RFC3339)), time.RFC3339)
	b = append(append(b, iso[8:10]...), '/')
	b = append(append(b, t.Month().String()[:3]...), '/')
	b = append(append(b, iso[:4]...), ':')
	return append(append(b, iso[11:19]...), " +0000"...)
}

func appendAddr(b []byte, a netip.Addr) []byte {
	if !a.IsValid() {
		return append(b, '-')
	}
	return a.AppendTo(b)
}

func appendNumber(b []byte, name string, n int64) []byte {
	b = append(append(append(b, ',', '"'), name...), '"', ':')
	return strconv.AppendInt(b, n, 10)
}

// appendMillis appends a JSON member with a duration in milliseconds, to three decimals.
func appendMillis(b []byte, name string, d time.Duration) []byte {
	us := max(d.Microseconds(), 0)
	b = appendNumber(b, name, us/1000)
	frac := us % 1000
	return append(b, '.', byte('0'+frac/100), byte('0'+frac/10%10), byte('0'+frac%10))
}

// maxLogValueBytes is the length to which logged strings are truncated.
const maxLogValueBytes = 4 << 10

// appendString appends a JSON member with an escaped string value, unless the value is empty.
func appendString(b []byte, name, value string) []byte {
	if value == "" {
		return b
	}
	b = append(append(append(b, ',', '"'), name...), '"', ':', '"')
	value = value[:min(len(value), maxLogValueBytes)]
	for i := 0; i < len(value); {
		c := value[i]
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ' || c == 0x7f:
			b = append(b, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		case c < utf8.RuneSelf:
			b = append(b, c)
		default:
			r, size := utf8.DecodeRuneInString(value[i:])
			// Some readers treat U+2028 and U+2029 as line breaks, and terminals treat U+0080 to U+009F
			// as control characters.
			if r == utf8.RuneError && size == 1 || r == '\u2028' || r == '\u2029' || r < '\u00a0' {
				b = append(b, `\ufffd`...)
			} else {
				b = append(b, value[i:i+size]...)
			}
			i += size
			continue
		}
		i++
	}
	return append(b, '"')
}

const hexDigits = "0123456789abcdef"

// appendEscaped appends value with Apache's escaping: a backslash before quotes and backslashes, and
// \xHH for bytes other than printable ASCII.
func appendEscaped(b []byte, value string) []byte {
	value = value[:min(len(value), maxLogValueBytes)]
	for i := range len(value) {
		switch c := value[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ' || c >= 0x7f:
			b = append(b, '\\', 'x', hexDigits[c>>4], hexDigits[c&15])
		default:
			b = append(b, c)
		}
	}
	return b
}

func appendEscapedOrDash(b []byte, value string) []byte {
	if value == "" {
		return append(b, '-')
	}
	return appendEscaped(b, value)
}
