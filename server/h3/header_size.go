package h3

// header_size.go keeps responses within the client's SETTINGS_MAX_FIELD_SECTION_SIZE, because the
// client may reject a larger header (RFC 9114 4.2.2).

import (
	"errors"
	"net/http"

	"edgecdn/request/message"
)

const (
	// lineOverhead is added to the size of each field line (RFC 9114 4.2.2).
	lineOverhead = 32
	// maxExpansion is the most decoded size per encoded byte: the longest static table entry whose index
	// takes one byte. It lets most sections pass without being decoded.
	maxExpansion = 101
)

// errHeaderLimitTooSmall means that not even a minimal 500 response fits the client's limit.
var errHeaderLimitTooSmall = errors.New("h3: the client's header size limit is too small for any response")

// setMaxSectionSize records the client's SETTINGS_MAX_FIELD_SECTION_SIZE.
func (c *conn) setMaxSectionSize(limit uint64) { c.peerMaxSectionSize.Store(limit + 1) }

// fitsHeaderLimit reports whether the HEADERS frame at r.out[at:] is within the client's limit.
func (r *request) fitsHeaderLimit(at int) bool {
	limit := r.conn.peerMaxSectionSize.Load() // 0 means that the client has set no limit
	encoded := r.out[at+frameHeaderBytes:]
	if limit == 0 || uint64(len(encoded))*maxExpansion < limit {
		return true
	}
	size, s := uint64(0), sectionDecoder{unread: encoded}
	if s.readPrefix() != nil {
		return false
	}
	for len(s.unread) > 0 {
		name, value, err := s.next()
		if err != nil {
			return false // cannot happen with our own encoding
		}
		size += uint64(len(name) + len(value) + lineOverhead)
	}
	return size < limit
}

// replaceOversizedHeader replaces a final header that exceeds the client's limit with an empty 500
// response.
func (r *request) replaceOversizedHeader(at int) error {
	if r.fitsHeaderLimit(at) {
		return nil
	}
	r.conn.engine.stats.SectionsTooLong.Add(1)
	r.headerReplaced, r.x.Status = true, http.StatusInternalServerError
	r.out = r.out[:at]
	r.startHeaders()
	r.out = Encode(r.out, r.x.Status, []message.Field{{Name: "content-length", Value: "0"}})
	if !r.fitsHeaderLimit(at) {
		r.out = r.out[:at]
		return errHeaderLimitTooSmall
	}
	return nil
}
