package gate

// header.go builds a request from the fields that HPACK and QPACK decode. One set
// of rules holds for HTTP/2 (RFC 9113 8.2, 8.3) and HTTP/3 (RFC 9114 4.2, 4.3):
// engines only map what is malformed to their error codes. HTTP/1.1 has its own
// syntax, which internal/h1 reads.

import (
	"net/http"
	"strings"
	"unsafe"

	"edgecdn/internal/h1"
	"edgecdn/internal/poison"
	"edgecdn/message"
)

// Header is the header or trailer section of a request that is being decoded. It is
// reused; its strings are the decoder's.
type Header struct {
	Method, Scheme, Authority, Path, Protocol, Host string

	// Fields without pseudo-header fields and Host.
	Fields []message.Field
	// Length is Content-Length, -1 for none.
	Length int64
	// Priority of the response.
	Priority Priority
	// Continue says that the client waits for 100 (Continue).
	Continue bool
	// TooLong: the section is beyond the limits, and what follows was not kept.
	TooLong bool
	// Problem says why the section is malformed, "" if it is not.
	Problem string

	isTrailer           bool
	maxBytes, maxFields int
	size                int    // as in HTTP/1.1, line and field lines
	seen                pseudo // pseudo-header fields
	seenRegular         bool   // a regular field has come
	seenHost            bool   // the Host field has come
	unsupportedExpect   bool   // something other than 100-continue
	cookies             int
	cookie              []byte // several joined
}

// pseudo has a bit for each pseudo-header field.
type pseudo uint8

const (
	pseudoMethod pseudo = 1 << iota
	pseudoScheme
	pseudoAuthority
	pseudoPath
	pseudoProtocol
)

const (
	// lineOverhead is what a field line has in HTTP/1.1 beside name and value.
	lineOverhead = len(": \r\n")
	// maxCookieBuffer is the largest buffer of joined cookies that is kept.
	maxCookieBuffer = 16 << 10
)

// Reset prepares for a section.
func (h *Header) Reset(trailer bool, limits *Limits) {
	clear(h.Fields)
	poison.Bytes(h.cookie)
	cookie := h.cookie[:0]
	if cap(cookie) > maxCookieBuffer {
		cookie = nil
	}
	*h = Header{Fields: h.Fields[:0], Length: -1, Priority: DefaultPriority, isTrailer: trailer,
		maxBytes: int(limits.HeaderBytes), maxFields: limits.HeaderFields, cookie: cookie}
	if !trailer {
		h.size = len("  HTTP/1.1\r\nhost: \r\n\r\n")
	}
}

// MaxBytes is how long the section may be.
func (h *Header) MaxBytes() int { return h.maxBytes }

func (h *Header) setProblem(reason string) {
	if h.Problem == "" {
		h.Problem = reason
	}
}

// Add takes the next field. valid says that name and value were found valid
// before. It reports false where the field is not kept.
func (h *Header) Add(name, value string, valid bool) bool {
	if name != "" && name[0] == ':' {
		h.size += len(value) // of the request line
	} else {
		h.size += len(name) + len(value) + lineOverhead
	}
	if h.size > h.maxBytes || len(h.Fields) > h.maxFields {
		h.TooLong = true
		return false
	}
	switch {
	case name == "":
		h.setProblem("empty header name")
	case name[0] == ':':
		return h.addPseudo(name, value, valid)
	case !valid && !(ValidName(name) && ValidValue(value)):
		h.setProblem("invalid characters in a header")
	default:
		h.seenRegular = true
		h.addField(name, value)
	}
	return true
}

// addPseudo takes a pseudo-header field. An unknown one is not kept: its name is not
// in the size, and a section may name it thousands of times in a byte each.
func (h *Header) addPseudo(name, value string, valid bool) bool {
	var bit pseudo
	var to *string
	switch name {
	case ":method":
		bit, to = pseudoMethod, &h.Method
	case ":scheme":
		bit, to = pseudoScheme, &h.Scheme
	case ":authority":
		bit, to = pseudoAuthority, &h.Authority
	case ":path":
		bit, to = pseudoPath, &h.Path
	case ":protocol":
		bit, to = pseudoProtocol, &h.Protocol // RFC 8441 4, RFC 9220 3
	default:
		h.setProblem("unknown pseudo-header")
		return false
	}
	switch {
	case h.isTrailer:
		h.setProblem("pseudo-header in trailers")
	case h.seenRegular:
		h.setProblem("pseudo-header after a regular header")
	case h.seen&bit != 0:
		h.setProblem("duplicate pseudo-header")
	case !valid && !ValidValue(value):
		h.setProblem("invalid characters in a pseudo-header")
	}
	h.seen |= bit
	*to = value
	return true
}

// addField takes a regular field, and notes those that mean something to an engine.
func (h *Header) addField(name, value string) {
	switch name {
	case "host":
		if h.seenHost || h.isTrailer || value == "" {
			h.setProblem("Host is empty, duplicated or in trailers")
		}
		h.seenHost, h.Host = true, value
		return
	case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
		h.setProblem("a connection-specific field")
	case "te":
		if h.isTrailer || !strings.EqualFold(value, "trailers") {
			h.setProblem("TE has a value other than trailers, or is sent as a trailer")
		}
	case "content-length":
		n, ok := h1.ParseLength(value)
		if !ok || h.Length >= 0 || h.isTrailer {
			h.setProblem("Content-Length is invalid, duplicated or in trailers")
			return
		}
		h.Length = n
	case "cookie":
		h.cookies++
	case "expect":
		if strings.EqualFold(value, "100-continue") {
			h.Continue = true
		} else {
			h.unsupportedExpect = true
		}
	case "priority":
		h.Priority = ParsePriority(value)
	}
	h.Fields = append(h.Fields, message.Field{Name: name, Value: value})
}

// Complete checks the header section of a request as a whole. ended says that no
// content follows. Problem tells what is wrong.
func (h *Header) Complete(ended bool) {
	if h.TooLong {
		return // parts may be missing, and it is refused for its size
	}
	connect := h.Method == http.MethodConnect
	switch {
	case !h1.IsToken(h.Method):
		h.setProblem("missing or invalid :method")
	case connect && h.seen&pseudoProtocol == 0:
		if h.seen&(pseudoScheme|pseudoPath) != 0 || h.Authority == "" { // RFC 9113 8.5, RFC 9114 4.4
			h.setProblem("CONNECT with :scheme or :path, or without :authority")
		}
	case h.seen&pseudoProtocol != 0 && (!connect || h.Authority == ""): // RFC 8441 4
		h.setProblem(":protocol without CONNECT or :authority")
	case h.Scheme == "":
		h.setProblem("missing :scheme")
	case h.Path == "":
		h.setProblem("missing :path")
	case ended && h.Length > 0:
		h.setProblem("nonzero Content-Length without a body")
	}
}

// Trailers returns a copy of the fields that may stand in a trailer section.
func (h *Header) Trailers() (fields []message.Field) {
	for _, f := range h.Fields {
		if h1.TrailerField(f.Name) {
			fields = append(fields, message.Field{Name: strings.Clone(f.Name), Value: strings.Clone(f.Value)})
		}
	}
	return fields
}

// joinCookies makes one field of several (RFC 9113 8.2.3, RFC 9114 4.2.1).
func (h *Header) joinCookies() {
	first, kept := -1, h.Fields[:0]
	for _, f := range h.Fields {
		if f.Name != "cookie" {
			kept = append(kept, f)
			continue
		}
		if first < 0 {
			first = len(kept)
			kept = append(kept, f)
		} else {
			h.cookie = append(h.cookie, "; "...)
		}
		h.cookie = append(h.cookie, f.Value...)
	}
	clear(h.Fields[len(kept):])
	h.Fields = kept
	h.Fields[first].Value = unsafe.String(unsafe.SliceData(h.cookie), len(h.cookie))
	h.cookies = 1
}

// SetHeader takes a request's header. Its strings stay the decoder's until Own.
func (x *Exchange) SetHeader(h *Header) {
	if h.cookies > 1 {
		h.joinCookies()
	}
	r := &x.Request
	r.Method, r.Target, r.Authority = h.Method, h.Path, h.Authority
	if h.seen&pseudoAuthority == 0 {
		r.Authority = h.Host
	} else {
		x.HostHeader = h.Host
	}
	if r.Method == http.MethodConnect && h.Protocol == "" {
		r.Target = h.Authority
	}
	r.Fields = append(r.Fields, h.Fields...)
	x.ContentLength = h.Length
	x.HeaderBytes = h.size - len(h.Scheme)
	if h.TooLong && len(r.Fields) <= h.maxFields {
		x.HeaderBytes = max(x.HeaderBytes, h.maxBytes+1)
	}
}

// DecideHeader is Decide for a request that SetHeader was called with. extendedConnect says
// whether its connection was offered that.
func (x *Exchange) DecideHeader(h *Header, extendedConnect bool) Decision {
	switch {
	case h.TooLong: // refused for that
	case h.Protocol != "" && !(extendedConnect && x.asUpgrade(h.Protocol)):
		return x.Refuse(http.StatusNotImplemented, "extended CONNECT is not supported for this protocol")
	case h.unsupportedExpect: // RFC 9110 10.1.1
		return x.Refuse(http.StatusExpectationFailed, "unsupported Expect value: only 100-continue is allowed")
	case x.Request.Method != http.MethodConnect && !strings.EqualFold(h.Scheme, x.Request.Scheme):
		x.Request.Host = x.Request.Authority // for the log
		return x.Refuse(http.StatusMisdirectedRequest, string(problemScheme))
	}
	return x.Decide()
}

// EndMalformed ends the exchange of a request that is not answered but reset.
func (x *Exchange) EndMalformed(reason string) {
	x.listener.stats.Malformed.Add(1)
	x.Status, x.Aborted, x.Refused = http.StatusBadRequest, true, reason
	x.End()
}

// Bits of octets: what may stand in a field name over HTTP/2 and HTTP/3, and in a
// field value (RFC 9110 5.5, RFC 9113 8.2.1, RFC 9114 4.2, 10.3).
const (
	inName = 1 << iota
	inValue
)

var byteClasses = func() (t [256]uint8) {
	for c := range t {
		if c == '\t' || c >= ' ' && c != 0x7f {
			t[c] = inValue
		}
		if c < 0x80 && h1.IsToken(string(rune(c))) && (c < 'A' || c > 'Z') {
			t[c] |= inName
		}
	}
	return t
}()

// ValidName reports whether s is a token in lower case.
func ValidName(s string) bool { return s != "" && allInClass(s, inName) }

// ValidValue reports whether s has neither controls nor white space around it.
func ValidValue(s string) bool {
	return s == "" || s[0] > ' ' && s[len(s)-1] > ' ' && allInClass(s, inValue)
}

func allInClass(s string, bit uint8) bool {
	for i := range len(s) {
		if byteClasses[s[i]]&bit == 0 {
			return false
		}
	}
	return true
}
