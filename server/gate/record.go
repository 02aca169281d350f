package gate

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

// statusClientLeft is logged if the client left before the response header, as nginx does. It is not counted as 4xx.
const statusClientLeft = 499

// record holds the data of one log line. Its strings point into the request.
type record struct {
	time            time.Time // when the header had been read
	client          netip.AddrPort
	node, country   string // in JSON only
	method          string
	scheme          string
	host            string
	target          string
	version         string // such as "HTTP/1.1"
	status          int
	bytes           int64 // response body bytes sent
	duration        time.Duration
	timeToFirstByte time.Duration
	outcome         *message.Outcome
	route           string // the configured host's first name
	routePattern    string
	userAgent       string
	referer         string
	aborted         bool
	prefetch        bool
	refusalReason   string // why edge itself refused the request
	requestID       string
	traceID         string // from the traceparent header
	trace           *trace.Trace
}

func (x *Exchange) record(took time.Duration) record {
	r := record{
		time: x.start, client: x.Request.Client, method: x.Request.Method, scheme: x.Request.Scheme,
		host: x.LoggedHost(), target: x.LoggedTarget(), version: x.Version(), status: cmp.Or(x.Status, statusClientLeft),
		bytes: x.BodyBytesWritten, duration: took, timeToFirstByte: x.TimeToFirstByte, outcome: &x.Request.Outcome, aborted: x.Aborted, refusalReason: x.RefusalReason,
	}
	if rt := x.Request.Route; rt != nil {
		r.route, r.routePattern = rt.Host, rt.Pattern
	}
	r.userAgent, _ = x.Request.Field("user-agent")
	r.prefetch = x.Request.Speculative
	r.referer = x.LoggedReferer()
	r.requestID, r.trace = x.ID(), x.Request.Trace
	if parent, ok := x.Request.Field("traceparent"); ok {
		r.traceID = trace.ParentID(parent)
	}
	return r
}

// country returns the client's country, which a rule may have looked up already.
func (x *Exchange) country() string {
	if lookup := x.listener.hooks.LogCountry; x.Request.Country == "" && lookup != nil {
		return lookup(x.Request.Client.Addr().Unmap())
	}
	return x.Request.Country
}

// Version returns the protocol, such as "HTTP/1.1".
func (x *Exchange) Version() string {
	switch {
	case x.Request.Proto == message.HTTP2:
		return "HTTP/2.0"
	case x.Request.Proto == message.HTTP3:
		return "HTTP/3.0"
	case x.HTTP10:
		return "HTTP/1.0"
	}
	return "HTTP/1.1"
}

// appendJSON appends a line of JSON. It omits absent values.
func appendJSON(b []byte, r *record) []byte {
	b = append(b, `{"time":"`...)
	b = r.time.UTC().AppendFormat(b, time.RFC3339) // the time package has a fast path for this layout
	ms := r.time.Nanosecond() / 1e6
	b = append(b[:len(b)-1], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z')
	b = append(b, `","client":"`...)
	b = appendAddr(b, r.client.Addr())
	b = append(b, '"')
	b = appendString(b, "country", r.country)
	b = appendString(b, "node", r.node)
	b = appendString(b, "method", r.method)
	b = appendString(b, "scheme", r.scheme)
	b = appendString(b, "host", r.host)
	b = appendString(b, "target", r.target)
	b = appendString(b, "protocol", r.version)
	b = appendNumber(b, "status", int64(r.status))
	b = appendNumber(b, "bytes", r.bytes)
	b = appendMillis(b, "ms", r.duration)
	b = appendMillis(b, "first_byte_ms", r.timeToFirstByte)
	b = appendString(b, "outcome", r.outcome.Token())
	b = appendOutcome(b, r.outcome)
	b = appendString(b, "route", r.route)
	b = appendString(b, "pattern", r.routePattern)
	b = appendString(b, "user_agent", r.userAgent)
	b = appendString(b, "referer", r.referer)
	b = appendString(b, "refused", r.refusalReason)
	b = appendString(b, "id", r.requestID)
	b = appendString(b, "trace", r.traceID)
	if r.trace != nil {
		b = appendFetch(b, r.trace.Fetch())
	}
	if r.prefetch {
		b = append(b, `,"prefetch":true`...)
	}
	if r.aborted {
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
func appendCombined(b []byte, r *record) []byte {
	b = appendAddr(b, r.client.Addr())
	b = append(b, " - - ["...)
	b = appendCombinedTime(b, r.time.UTC())
	b = append(b, `] "`...)
	b = appendEscaped(b, r.method)
	b = append(b, ' ')
	b = appendEscaped(b, r.target)
	b = append(append(append(b, ' '), r.version...), `" `...)
	b = append(strconv.AppendInt(b, int64(r.status), 10), ' ')
	if r.bytes == 0 {
		b = append(b, '-')
	} else {
		b = strconv.AppendInt(b, r.bytes, 10)
	}
	b = append(b, ` "`...)
	b = appendEscapedOrDash(b, r.referer)
	b = append(b, `" "`...)
	b = appendEscapedOrDash(b, r.userAgent)
	b = append(b, `" `...)
	return append(append(b, r.outcome.Token()...), '\n')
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
