package policy

// revalidate.go builds conditional requests and applies their results (RFC 9111 4.3).

import (
	"strings"

	"edgecdn/internal/reason"
	"edgecdn/request/message"
)

// Validators returns the conditional headers that revalidate p (RFC 9111 4.3.1), or nil.
func (p *Response) Validators() []message.Field {
	var fields []message.Field
	if p.etag != "" {
		fields = append(fields, message.Field{"if-none-match", p.etag})
	}
	if p.lastModified != 0 {
		s, _ := p.field("last-modified")
		fields = append(fields, message.Field{"if-modified-since", s})
	}
	return fields
}

// NotModifiedMatches reports whether a 304 refers to p (RFC 9111 4.3.4): its ETag, or else its
// Last-Modified, must match. The request was only about p, so a 304 without validators confirms it too, and
// ETags are compared weakly: nginx sends W/"a" with a compressed body, but "a" with the 304 for it.
func NotModifiedMatches(fields []message.Field, p *Response) bool {
	tag, _ := message.Get(fields, "etag")
	value, hasModified := message.Get(fields, "last-modified")
	modified, valid := message.ParseDate(value)
	dated := valid && modified.Unix() == p.lastModified
	switch {
	case validETag(tag) && p.etag != "":
		return strings.TrimPrefix(tag, "W/") == strings.TrimPrefix(p.etag, "W/")
	case validETag(tag) && !strings.HasPrefix(tag, "W/"):
		return dated && p.hasStrongLastModified()
	case hasModified && p.lastModified != 0:
		return dated
	}
	return true
}

// SameValidators reports whether fields has at least one validator, and all of its validators match
// p's.
func SameValidators(fields []message.Field, p *Response) bool {
	tag, tagged := message.Get(fields, "etag")
	if tagged && tag != p.etag {
		return false
	}
	value, dated := message.Get(fields, "last-modified")
	if !dated {
		return tagged
	}
	t, valid := message.ParseDate(value)
	return valid && t.Unix() == p.lastModified
}

// mergeHeaders merges a 304's headers into p's (RFC 9111 3.2). Each header replaces all lines of its
// name, unless keptOn304 reports true for it.
func mergeHeaders(p *Response, update []message.Field) []message.Field {
	fields := make([]message.Field, 0, message.TypicalFieldCount)
	for f := range p.fields.all() {
		if _, ok := message.Get(update, f.Name); !ok || keptOn304(p, f.Name) {
			fields = append(fields, f)
		}
	}
	for _, f := range update {
		if !keptOn304(p, f.Name) {
			fields = append(fields, f)
		}
	}
	message.Sort(fields)
	return fields
}

// keptOn304 reports whether a 304 must not change a header: the coding and framing of the stored bytes
// (RFC 9111 3.2), and the ETag, which the 304 might weaken.
func keptOn304(p *Response, name string) bool {
	switch name {
	case "content-length", "content-encoding", "content-range", "transfer-encoding":
		return true
	case "etag":
		return p.etag != ""
	}
	return false
}

// Updated returns p updated by a 304 or by the response to a HEAD (RFC 9111 3.2, 4.3.4, 4.3.5), or nil
// if the result may not be stored. marker is the Vary marker that p is stored under, if any. If the
// result's IsUnverified reports true, only r may use it. The size of a body is checked only when it is stored.
func (p *Response) Updated(r *message.Request, update Received, marker *Response) *Response {
	rt := r.Route
	// The age comes from the update, not from the stored response (RFC 9111 4.2.3).
	update.Code, update.Fields = p.status, mergeHeaders(p, update.Fields)
	update.readDirectives(rt)
	if p.isManifest && VersionOf(update.Fields) != p.Version() {
		return nil // a weak ETag matched, but the slices may belong to another version
	}
	names, _ := VaryNames(update.Fields)
	storable, why := Storable(r, &update, -1)
	if (!storable && !why.Has(reason.SparesGuests)) || (len(names) > 0 && !marker.Covers(names)) {
		return nil
	}
	if !keepsGroups(p, update.Fields, rt.Groups) {
		return nil
	}
	next := update.Response(rt)
	next.trailers, next.isManifest, next.slicedSize, next.salt = p.trailers, p.isManifest, p.slicedSize, p.salt
	next.updateImageSalt(r)
	next.precomputeFields()
	return next
}
