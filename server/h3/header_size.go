package h3

// fits.go keeps to what the client's SETTINGS_MAX_FIELD_SECTION_SIZE allows: a longer
// header it would refuse (RFC 9114 4.2.2).

import (
	"errors"
	"net/http"

	"edgecdn/message"
)

const (
	// lineOverhead counts for each field line (RFC 9114 4.2.2).
	lineOverhead = 32
	// mostPerByte is how much one encoded byte can stand for: the longest line of the
	// static table has two. So most sections need not be looked through.
	maxExpansion = 64
)

// errUnsayable is said where the client takes no header at all.
var errHeaderLimitTooSmall = errors.New("h3: the client's header size limit is too small for any response")

// allowSections notes what the client has said of the length of field sections.
func (c *conn) setMaxSectionSize(limit uint64) { c.sectionMax.Store(limit + 1) }

// fits says whether the client takes the field section of the frame begun at at.
func (r *request) fitsHeaderLimit(at int) bool {
	limit := r.conn.sectionMax.Load() // 0: nothing yet, which means no bound
	encoded := r.out[at+frameHeaderBytes:]
	if limit == 0 || uint64(len(encoded))*maxExpansion < limit {
		return true
	}
	size, s := uint64(0), sectionDecoder{rest: encoded}
	if s.prefix() != nil {
		return false
	}
	for len(s.rest) > 0 {
		name, value, err := s.next()
		if err != nil {
			return false // never of what we encode
		}
		size += uint64(len(name) + len(value) + lineOverhead)
	}
	return size < limit
}

// shorten puts a short 500 instead of a final header that does not fit, and has
// nothing follow it.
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
