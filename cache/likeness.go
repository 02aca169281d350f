package cache

// likeness.go compares a guest's response with a visitor's. A guest's response that differs, such as a login page, is
// not stored, because it would be served to such visitors too.

import (
	"github.com/zeebo/xxh3"

	"edgecdn/origin/proxy"
	"edgecdn/request/message"
)

// Nonces and times change the size of a page. A guest's may differ from a visitor's by 1/sizeToleranceDivisor.
const sizeToleranceDivisor = 8

// likeness describes the response that a guest must get too. The zero value, for a revalidation, accepts any.
type likeness struct {
	fingerprint uint64
	size        int64 // 0 if it is unknown, or part of the fingerprint
}

// likenessOf describes a response that may be generated, unless it is a file with Last-Modified.
func likenessOf(resp *proxy.Response) likeness {
	whole := fullResponseHeader(resp)
	_, dated := message.Get(resp.Fields, "last-modified")
	if dated && whole.IsFile() {
		return exactLikenessOf(resp)
	}
	_, size, _ := contentSpan(resp)
	contentType, _ := message.Get(resp.Fields, "content-type")
	location, _ := message.Get(resp.Fields, "location")
	return likeness{xxh3.HashStringSeed(contentType+location, uint64(whole.Code)) | 1, max(size, 0)}
}

func (l likeness) resembles(other likeness) bool {
	smaller, larger := min(l.size, other.size), max(l.size, other.size)
	return l.fingerprint == other.fingerprint && (smaller == 0 || larger-smaller <= larger/sizeToleranceDivisor)
}

// exactLikenessOf describes a 200 or 206 by its content type and size, and returns the zero value for any other
// status. Validators are included only if the size is unknown, because they differ between replicas.
func exactLikenessOf(resp *proxy.Response) likeness {
	_, size, ok := contentSpan(resp)
	if !ok {
		return likeness{}
	}
	text, _ := message.Get(resp.Fields, "content-type")
	if size < 0 {
		tag, _ := message.Get(resp.Fields, "etag")
		modified, _ := message.Get(resp.Fields, "last-modified")
		text += tag + modified
	}
	return likeness{fingerprint: xxh3.HashStringSeed(text, uint64(size)) | 1}
}
