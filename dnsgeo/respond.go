package dnsgeo

// respond.go is the slow path. It parses a query from wire format, checks EDNS and cookies, and packs
// the response within the size limits.

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net/netip"
	"runtime/debug"
	"time"

	"github.com/miekg/dns"
)

// transport is the protocol over which a query arrived.
type transport uint8

const (
	udp transport = iota
	tcp
)

func (t transport) String() string {
	if t == tcp {
		return "tcp"
	}
	return "udp"
}

// query is a parsed query.
type query struct {
	msg       *dns.Msg
	from      netip.Addr // the resolver's address, never IPv4-mapped
	transport transport
	name      string // in canonical form
	qtype     uint16
	edns      edns
	now       time.Time
	size      int // length of the query in bytes
}

// edns holds the fields of a query's OPT record.
type edns struct {
	present                    bool
	dnssecOK, compactAnswersOK bool // DNSSEC OK; compact answers OK (RFC 9824)
	version                    uint8
	udpSize                    int // largest UDP response that the client accepts
	subnet                     subnet
	cookie                     []byte // the option's data, aliasing the raw query; nil if absent
	cookieStatus               cookieStatus
}

const headerBytes = 12

// respond appends the response to the query raw to out. It appends nothing if the query is dropped. It
// is safe for concurrent use.
func (r *Responder) respond(out, raw []byte, from netip.AddrPort, via transport) []byte {
	return r.respondAt(out, raw, from, via, time.Now(), nil)
}

// respondAt is like respond, with an explicit time. If observe is not nil, it is called with the
// details of the response and the buffer that ends with it.
func (r *Responder) respondAt(out, raw []byte, from netip.AddrPort, via transport, now time.Time,
	observe func(*snapshot, *query, *dns.Msg, *resolution, []byte)) (answer []byte) {
	// A panic drops only this query.
	defer func() {
		if recovered := recover(); recovered != nil {
			r.stats.Panics.Add(1)
			r.log.Error("dns: query handler panicked", "panic", recovered, "query", hex.EncodeToString(raw), "stack", string(debug.Stack()))
			answer = out
		}
	}()
	if len(raw) < headerBytes || raw[2]&0x80 != 0 { // too short, or a response
		r.stats.Dropped.Add(1)
		return out
	}
	s := r.snap.Load()
	q, m := s.parseQuery(raw, from, via, now)
	var res resolution
	if m == nil {
		m, res = s.answer(q)
	}
	switch s.zones.spoofGuard.rateLimit(q, rateClassOf(m, &res), res.zoneID()) {
	case limitDrop:
		r.countQuery(q, m, &res)
		return out
	case limitSlip:
		m.Truncated = true
		m.Answer, m.Ns, m.Extra = nil, nil, onlyOPT(m.Extra)
	}
	out = s.pack(out, raw, q, m, &res)
	if observe != nil {
		observe(s, q, m, &res, out)
	}
	r.countQuery(q, m, &res)
	r.logQuery(s, q, m, &res)
	return out
}

// parseQuery parses and validates a query. If it also returns a message, that is the final response,
// usually an error.
func (s *snapshot) parseQuery(raw []byte, from netip.AddrPort, via transport, now time.Time) (*query, *dns.Msg) {
	q := &query{msg: new(dns.Msg), from: from.Addr().Unmap().WithZone(""), transport: via, now: now, size: len(raw)}
	reply := func(rcode int) (*query, *dns.Msg) {
		m := &dns.Msg{MsgHdr: dns.MsgHdr{
			Id: binary.BigEndian.Uint16(raw), Response: true, Opcode: int(raw[2]>>3) & 15, RecursionDesired: raw[2]&1 != 0,
		}, Question: q.msg.Question}
		return q, s.withOPT(q, m, rcode, 0)
	}
	switch opcode := int(raw[2]>>3) & 15; opcode {
	case dns.OpcodeQuery:
	case dns.OpcodeNotify, dns.OpcodeUpdate: // this server is never a secondary and accepts no updates
		q.msg.Question = firstQuestion(raw)
		return reply(dns.RcodeRefused)
	default:
		return reply(dns.RcodeNotImplemented)
	}
	e, err := readEDNS(raw)
	q.edns = e
	q.edns.cookieStatus = s.zones.spoofGuard.verifyCookie(e.cookie, q.from, now)
	if q.edns.cookieStatus == cookieMalformed { // no usable client cookie to echo
		q.edns.cookie, err = nil, errCookieLength
	}
	if binary.BigEndian.Uint16(raw[4:]) == 1 {
		q.msg.Question = firstQuestion(raw)
	}
	if err == nil && binary.BigEndian.Uint16(raw[4:]) == 0 && e.cookie != nil && s.zones.spoofGuard.cookies != nil {
		// The query only requests a cookie (RFC 7873 5.4).
		if q.edns.cookieStatus == cookieInvalid {
			return reply(dns.RcodeBadCookie)
		}
		return reply(dns.RcodeSuccess)
	}
	if err != nil || len(q.msg.Question) != 1 {
		return reply(dns.RcodeFormatError)
	}
	if e.version != 0 { // check the version before the query's content (RFC 6891 6.1.3)
		return reply(dns.RcodeBadVers)
	}
	full := new(dns.Msg)
	if err := full.Unpack(raw); err != nil {
		return reply(dns.RcodeFormatError)
	}
	q.msg = full
	q.name, q.qtype = canonical(full.Question[0].Name), full.Question[0].Qtype
	if q.qtype == dns.TypeNXNAME { // RFC 9824 3.5
		return reply(dns.RcodeFormatError)
	}
	if via == udp && s.zones.spoofGuard.cookieRequired && !q.edns.cookieStatus.verified() {
		q, m := reply(dns.RcodeBadCookie) // includes a new cookie (RFC 7873 5.2.3)
		if q.edns.cookieStatus == cookieNone {
			m.Rcode, m.Truncated = dns.RcodeSuccess, true
		}
		return q, m
	}
	return q, nil
}

// firstQuestion parses only the first question. It returns nil if that is missing or malformed.
func firstQuestion(raw []byte) []dns.Question {
	name, at, err := dns.UnpackDomainName(raw, headerBytes)
	if err != nil || at+4 > len(raw) || binary.BigEndian.Uint16(raw[4:]) == 0 {
		return nil
	}
	return []dns.Question{{Name: name, Qtype: binary.BigEndian.Uint16(raw[at:]), Qclass: binary.BigEndian.Uint16(raw[at+2:])}}
}

var (
	errTruncatedMessage = errors.New("truncated message")
	errCookieLength     = errors.New("invalid cookie length")
	errDuplicateOption  = errors.New("duplicate OPT record or EDNS option")
)

// readEDNS finds and parses the OPT record. It skips names, so it never follows compression pointers.
func readEDNS(raw []byte) (edns, error) {
	e := edns{udpSize: udpBytesMin}
	at := headerBytes
	var err error
	for range binary.BigEndian.Uint16(raw[4:]) {
		if at, err = skipName(raw, at); err != nil || at+4 > len(raw) {
			return e, errTruncatedMessage
		}
		at += 4
	}
	others := int(binary.BigEndian.Uint16(raw[6:])) + int(binary.BigEndian.Uint16(raw[8:]))
	for i := range others + int(binary.BigEndian.Uint16(raw[10:])) {
		root := at < len(raw) && raw[at] == 0
		if at, err = skipName(raw, at); err != nil || at+10 > len(raw) {
			return e, errTruncatedMessage
		}
		head := raw[at : at+10]
		end := at + 10 + int(binary.BigEndian.Uint16(head[8:]))
		if end > len(raw) {
			return e, errTruncatedMessage
		}
		if binary.BigEndian.Uint16(head) == dns.TypeOPT && i >= others {
			if e.present || !root {
				return e, errDuplicateOption
			}
			e.present = true
			e.udpSize = max(int(binary.BigEndian.Uint16(head[2:])), udpBytesMin)
			e.version = head[5]
			e.dnssecOK, e.compactAnswersOK = head[6]&0x80 != 0, head[6]&0x40 != 0
			if err := e.parseOptions(raw[at+10 : end]); err != nil {
				return e, err
			}
		}
		at = end
	}
	return e, nil
}

func (e *edns) parseOptions(data []byte) error {
	for len(data) > 0 {
		if len(data) < 4 {
			return errTruncatedMessage
		}
		code, n := binary.BigEndian.Uint16(data), 4+int(binary.BigEndian.Uint16(data[2:]))
		if n > len(data) {
			return errTruncatedMessage
		}
		if code == dns.EDNS0COOKIE && e.cookie == nil { // only the first cookie counts (RFC 7873 5.2)
			e.cookie = data[4:n:n]
		}
		if code == dns.EDNS0SUBNET {
			if e.subnet.present {
				return errDuplicateOption
			}
			s, err := parseSubnet(data[4:n])
			if err != nil {
				return err
			}
			e.subnet = s
		}
		data = data[n:]
	}
	return nil
}

// skipName returns the offset after the name that starts at offset at.
func skipName(raw []byte, at int) (int, error) {
	for at < len(raw) {
		switch n := int(raw[at]); {
		case n == 0:
			return at + 1, nil
		case n >= 0xc0: // a compression pointer ends the name
			return at + 2, nil
		case n > 63:
			return 0, errTruncatedMessage
		default:
			at += 1 + n
		}
	}
	return 0, errTruncatedMessage
}

// withOPT sets the rcode of m, and adds an OPT record if the query had one.
func (s *snapshot) withOPT(q *query, m *dns.Msg, rcode int, scope uint8) *dns.Msg {
	m.Rcode = rcode
	if !q.edns.present {
		return m
	}
	opt := &dns.OPT{Hdr: dns.RR_Header{Name: ".", Rrtype: dns.TypeOPT}}
	opt.SetUDPSize(uint16(s.zones.limits.UDPBytes))
	opt.SetDo(q.edns.dnssecOK)
	opt.SetCo(q.edns.compactAnswersOK)
	if q.edns.subnet.present {
		opt.Option = append(opt.Option, q.edns.subnet.responseOption(scope))
	}
	if q.edns.cookie != nil && s.zones.spoofGuard.cookies != nil {
		var cookie [cookieBytes]byte
		s.zones.spoofGuard.cookies.writeCookie(cookie[:], q.edns.cookie, q.edns.cookieStatus, q.from, q.now)
		opt.Option = append(opt.Option, &dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: hex.EncodeToString(cookie[:])})
	}
	m.Extra = append(m.Extra, opt)
	return m
}

// sizeMax returns the size limit of the response. Over UDP without a valid cookie, the source address
// may be spoofed, so the response is also limited to a multiple of the query's size.
func (s *snapshot) sizeMax(q *query) int {
	if q.transport == tcp {
		return dns.MaxMsgSize
	}
	return s.sizeMaxUDP(q.size, q.edns.udpSize, q.edns.cookieStatus)
}

func (s *snapshot) sizeMaxUDP(queryBytes, clientMax int, status cookieStatus) int {
	size := min(clientMax, s.zones.limits.UDPBytes)
	if factor := s.zones.spoofGuard.amplificationRatioMax; factor > 0 && !status.verified() {
		size = min(size, factor*queryBytes)
	}
	return size
}

// pack appends the response to out. If it is too large, additional records are dropped first. If that
// is not enough, or they are a referral's glue, only the question and OPT record remain, and TC makes
// the client retry over TCP. An RRset is never split (RFC 2181 9).
func (s *snapshot) pack(out, raw []byte, q *query, m *dns.Msg, res *resolution) []byte {
	m.Compress = true
	if len(m.Question) == 1 {
		// Use lower case, so that the records' names compress against the question. Restoring the
		// client's case below then applies to all of them.
		m.Question[0].Name = canonical(m.Question[0].Name)
	}
	size := s.sizeMax(q)
	packed, err := m.Pack()
	if err == nil && len(packed) > size && len(m.Answer) > 0 {
		m.Extra = onlyOPT(m.Extra)
		res.extraDropped = true
		packed, err = m.Pack()
	}
	if err == nil && len(packed) > size {
		m.Truncated = true
		m.Answer, m.Ns, m.Extra = nil, nil, onlyOPT(m.Extra)
		packed, err = m.Pack()
	}
	if err != nil { // a bug here or in miekg/dns: send SERVFAIL rather than nothing
		m.Answer, m.Ns, m.Extra = nil, nil, nil
		m.Rcode = dns.RcodeServerFailure
		if packed, err = m.Pack(); err != nil {
			return out
		}
	}
	if end, err := skipName(raw, headerBytes); err == nil && end <= min(len(raw), len(packed)) && raw[end-1] == 0 {
		if name := raw[headerBytes:end]; sameName(packed[headerBytes:end], name) {
			copy(packed[headerBytes:], name)
		}
	}
	return append(out, packed...)
}

// sameName reports whether two wire-format names are equal, ignoring case. a must be in lower case.
func sameName(a, b []byte) bool {
	for i := range a {
		if c := b[i]; a[i] != c && (c < 'A' || c > 'Z' || a[i] != c+'a'-'A') {
			return false
		}
	}
	return len(a) == len(b)
}

func onlyOPT(extra []dns.RR) []dns.RR {
	for _, rr := range extra {
		if rr.Header().Rrtype == dns.TypeOPT {
			return []dns.RR{rr}
		}
	}
	return nil
}
