package policy

// version.go identifies the bytes of a body, so that only parts of one version are combined (RFC 9111 3.4).

import (
	"strings"

	"edgecdn/request/message"
)

// Version identifies a body byte for byte, together with its size. The zero value identifies nothing.
type Version struct {
	etag string
	// lastModified is Last-Modified, and is set only if etag is weak or missing.
	lastModified string
}

// VersionOf returns the Version in a response header: a strong ETag, or else a Last-Modified that is at
// least a second older than Date (RFC 9110 8.8.2.2). Last-Modified does not count if there is a
// Content-Encoding, since the body may be compressed on the fly.
func VersionOf(fields []message.Field) Version {
	tag, _ := message.Get(fields, "etag")
	if validETag(tag) && !strings.HasPrefix(tag, "W/") {
		return Version{etag: tag}
	}
	value, _ := message.Get(fields, "last-modified")
	sent, _ := message.Get(fields, "date")
	modified, hasModified := message.ParseDate(value)
	date, hasDate := message.ParseDate(sent)
	if coding, _ := message.Get(fields, "content-encoding"); coding != "" || !hasModified || !hasDate || date.Unix()-modified.Unix() < 1 {
		return Version{}
	}
	return Version{etag: tag, lastModified: value}
}

// Version returns the Version of p's body.
func (p *Response) Version() Version { return VersionOf(p.fields.list()) }

// Known reports whether v identifies a body.
func (v Version) Known() bool { return v != Version{} }

// IfRange returns the condition that makes a server send the whole body if its version is not v.
func (v Version) IfRange() string {
	if v.lastModified != "" {
		return v.lastModified
	}
	return v.etag
}

// Precondition returns the header that makes a cache refuse a later version than v.
func (v Version) Precondition() message.Field {
	if v.lastModified != "" {
		return message.Field{"if-unmodified-since", v.lastModified}
	}
	return message.Field{"if-match", v.etag}
}
