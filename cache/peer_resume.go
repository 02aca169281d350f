package cache

// peer_resume.go continues a body from the origin when the node that was sending it fails.

import (
	"context"
	"io"
	"net/http"
	"slices"
)

// resumable is a body from another node that has a strong entity-tag.
type resumable struct {
	io.ReadCloser
	rest   span // what has not been read; the length is negative if it is unknown
	resume func(rest span) io.ReadCloser
}

// makeResumable lets the body of another node's answer continue from the origin, once.
func (f *fill) makeResumable(ctx context.Context, resp *fetched) {
	at, size, ok := resp.extent()
	if !ok || !resp.strong() || f.peer.noStore != "" || len(resp.Trailer) > 0 {
		return
	}
	tag, _ := fieldValue(resp.fields, "etag")
	codings := valuesOf(resp.fields, "content-encoding")
	resp.Body = &resumable{resp.Body, at, func(rest span) io.ReadCloser {
		if ctx.Err() != nil {
			return nil
		}
		more, err := f.askOrigin(ctx, nil, []Field{rangeField(rest), {"if-range", tag}})
		if err != nil {
			return nil
		}
		moreTag, _ := fieldValue(more.fields, "etag")
		if moreTag != tag || !slices.Equal(valuesOf(more.fields, "content-encoding"), codings) || !more.skipTo(rest, size) {
			_ = more.Body.Close()
			return nil
		}
		f.cache.stats.Resumed.Add(1)
		return more.Body
	}}
}

// extent returns which part of a body of what size a 200 or 206 has; -1 where unknown.
func (resp *fetched) extent() (at span, size int64, ok bool) {
	if resp.status == http.StatusPartialContent {
		value, _ := fieldValue(resp.fields, "content-range")
		return parseContentRange(value)
	}
	return span{0, resp.ContentLength}, resp.ContentLength, resp.status == http.StatusOK
}

// skipTo reports whether the response has exactly the rest of a body of that size, after
// discarding what an origin that ignores Range sends before it.
func (resp *fetched) skipTo(rest span, size int64) bool {
	at, total, ok := resp.extent()
	end, skip := total, rest.off-at.off
	if rest.n >= 0 {
		end = rest.off + rest.n
	}
	if !ok || total < 0 || size >= 0 && total != size || at.off+at.n != end || resp.ContentLength != at.n || skip < 0 || skip > skipMax {
		return false
	}
	_, err := io.CopyN(io.Discard, resp.Body, skip)
	return err == nil
}

func (b *resumable) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.rest = span{b.rest.off + int64(n), b.rest.n - int64(n)}
	if err == nil || err == io.EOF || b.resume == nil {
		return n, err
	}
	more := b.resume(b.rest)
	if b.resume = nil; more == nil {
		return n, err
	}
	_ = b.ReadCloser.Close()
	b.ReadCloser = more
	return n, nil
}
