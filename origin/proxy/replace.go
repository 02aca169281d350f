package proxy

// replace.go replaces text in a body as it arrives from the origin, so hits pay nothing for it.

import (
	"io"
	"math"
	"net/http"
	"slices"
	"strings"

	"edgecdn/cache/compress"
	"edgecdn/internal/buffers"
	"edgecdn/request/message"
	"edgecdn/request/relay"
	"edgecdn/request/route"
)

// replaceText requests an uncompressed body, and applies the route's replacements to it.
func (p *Proxy) replaceText(q *originRequest) (*http.Response, []message.Field, error) {
	q.DropScratch()
	q.Fields = message.Set(q.Fields, message.AcceptEncoding, "identity")
	resp, fields, err := p.followFallbacks(q)
	contentType, _ := message.Get(fields, "content-type")
	if err == nil && resp.StatusCode == http.StatusPartialContent && q.isReplayable() &&
		(q.route.ReplacesIn(contentType) || strings.HasPrefix(contentType, "multipart/byteranges")) {
		_ = resp.Body.Close() // its offsets do not match the body after replacement
		q.Fields = message.Drop(message.Without(q.Fields, "range"), "if-range")
		resp, fields, err = p.followFallbacks(q)
		contentType, _ = message.Get(fields, "content-type")
	}
	if _, coded := message.Get(fields, "content-encoding"); err != nil || coded || !q.route.ReplacesIn(contentType) ||
		resp.StatusCode < http.StatusOK || message.HasNoBody(resp.StatusCode) || resp.StatusCode == http.StatusPartialContent {
		return resp, fields, err
	}
	changed := *resp
	changed.Body, changed.ContentLength, changed.Trailer = newReplacer(resp.Body, q.replacements), -1, nil
	if !p.IsUnframed(resp) {
		changed.TransferEncoding = []string{"chunked"} // truncation is still detectable
	}
	// Drop the validators, so that a 304 cannot renew a body with outdated replacements.
	return &changed, slices.DeleteFunc(fields, func(f message.Field) bool {
		return compress.DependsOnCoding(f.Name) || f.Name == "last-modified" || f.Name == "content-length"
	}), nil
}

// replacer streams a body. It holds back only bytes that may start a match.
type replacer struct {
	io.ReadCloser
	replacements       []route.Replacement // longest first
	secondBytes        [256]uint64         // for each first byte of a text, a bit for each second byte modulo 64
	buffer             *[buffers.Size]byte // nil after the end of the body
	unscannedInput     []byte              // read but not yet scanned
	pendingReplacement string              // the rest of a replacement
	err                error
}

func newReplacer(body io.ReadCloser, list []route.Replacement) *replacer {
	r := &replacer{ReadCloser: body, replacements: list, buffer: buffers.Get()}
	for _, each := range list {
		seconds := uint64(math.MaxUint64)
		if len(each.Old) > 1 {
			seconds = 1 << (each.Old[1] % 64)
		}
		r.secondBytes[each.Old[0]] |= seconds
	}
	return r
}

// AllowSilence passes relay.AllowSilence on to the origin's body.
func (r *replacer) AllowSilence() { relay.AllowSilence(r.ReadCloser) }

// Read implements io.Reader.
func (r *replacer) Read(p []byte) (n int, err error) {
	for n < len(p) {
		if r.pendingReplacement != "" {
			copied := copy(p[n:], r.pendingReplacement)
			n, r.pendingReplacement = n+copied, r.pendingReplacement[copied:]
			continue
		}
		switch found, decided := r.match(); {
		case found != nil:
			r.unscannedInput, r.pendingReplacement = r.unscannedInput[len(found.Old):], found.New
		case decided:
			copied := copy(p[n:], r.plainRun(len(p)-n))
			n += copied
			r.unscannedInput = r.unscannedInput[copied:]
		case r.err != nil:
			r.releaseBuffer()
			return n, r.err
		case n > 0:
			return n, nil
		default:
			kept, more := copy(r.buffer[:], r.unscannedInput), 0
			more, r.err = r.ReadCloser.Read(r.buffer[kept:])
			r.unscannedInput = r.buffer[:kept+more]
		}
	}
	return n, nil
}

// releaseBuffer is called when all input has been scanned. Close cannot call it, because it may interrupt a Read.
func (r *replacer) releaseBuffer() {
	if r.buffer != nil {
		buffers.Put(r.buffer)
		r.buffer = nil
		r.unscannedInput = nil
	}
}

// plainRun returns up to most bytes of the input at which no match starts. The caller has checked the first byte.
func (r *replacer) plainRun(most int) []byte {
	input := r.unscannedInput[:min(len(r.unscannedInput), most)]
	var seconds uint64 // what may follow the previous byte in a match
	for i, c := range input[1:] {
		if seconds&(1<<(c%64)) != 0 {
			return input[:i]
		}
		seconds = r.secondBytes[c]
	}
	return input[:max(len(input)-1, 1)]
}

// match returns the replacement for the start of the input, if any. decided is false if more input is
// needed.
func (r *replacer) match() (found *route.Replacement, decided bool) {
	if len(r.unscannedInput) == 0 || r.secondBytes[r.unscannedInput[0]] == 0 {
		return nil, len(r.unscannedInput) > 0
	}
	for i, each := range r.replacements {
		if strings.HasPrefix(buffers.UnsafeString(r.unscannedInput), each.Old) {
			return &r.replacements[i], true
		}
		if r.err == nil && strings.HasPrefix(each.Old, buffers.UnsafeString(r.unscannedInput)) {
			return nil, false
		}
	}
	return nil, true
}
