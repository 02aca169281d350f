package peer

// images.go carries the copies of images from their owners. It is a second kind of request in edge-fill/1:
//
//	POST /image-copy   a cache.ImageCopyRequest in JSON
//	200                the copy, or no body and Edge-Verdict
//	409                refused: convert the image yourself

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"edgecdn/cache"
	"edgecdn/cluster"
	"edgecdn/internal/share"
)

const (
	imageCopyPath = "/image-copy"
	fieldVerdict  = "Edge-Verdict"

	// An owner that has not sent a copy within imageCopyTimeout is asked for none during slowImagesSkip. Its workers
	// may get no CPU time, and jobs that wait for it delay their hosts' other jobs.
	imageCopyTimeout = 30 * time.Second
	slowImagesSkip   = 5 * time.Minute
	// inboundImageCopiesMax limits the concurrent requests for copies from all other nodes.
	inboundImageCopiesMax = 256
)

// ImageOwner implements cache.ImageOwners.
func (p *Peers) ImageOwner(origin string, hash uint64) string {
	v := p.memberSnapshot.Load()
	owner := v.owner(v.self.Site, origin, hash)
	if !v.self.SharesCache || owner == "" || owner == v.self.Name || v.members[owner].slowWithImages.active() {
		return ""
	}
	return owner
}

// FetchImageCopy implements cache.ImageOwners.
func (p *Peers) FetchImageCopy(ctx context.Context, node string, q *cache.ImageCopyRequest) (*cache.ImageCopy, error) {
	m := p.memberSnapshot.Load().members[node]
	if m == nil {
		return nil, cluster.ErrNotLive
	}
	ctx, cancel := context.WithTimeoutCause(ctx, imageCopyTimeout, cluster.ErrTimeout)
	unwatch := context.AfterFunc(m.aliveCtx, cancel)
	body := &imageBody{stats: &p.stats, end: func() {
		unwatch()
		cancel()
		if errors.Is(context.Cause(ctx), cluster.ErrTimeout) {
			m.slowWithImages.extend(slowImagesSkip)
		}
	}}
	resp, err := m.client.Do(ctx, node, cluster.Request{
		Path: imageCopyPath, Body: q, Idempotent: true,
		HeaderTimeout: 2 * imageCopyTimeout, StallTimeout: 2 * imageCopyTimeout, // so that ctx ends first
	})
	if err != nil {
		body.end()
		return nil, err
	}
	body.ReadCloser = resp.Body
	verdict, err := strconv.ParseUint(resp.Header.Get(fieldVerdict), 10, 8)
	if err != nil {
		_ = body.Close()
		return nil, errMalformed
	}
	return &cache.ImageCopy{Body: body, Length: resp.ContentLength, Verdict: uint8(verdict)}, nil
}

// imageBody is a copy that is being received.
type imageBody struct {
	io.ReadCloser
	stats *Stats
	end   func()
}

func (b *imageBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.stats.Received.Add(uint64(n))
	return n, err
}

func (b *imageBody) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}

// serveImageCopy takes none of the slots for fetches, so conversions delay neither those nor a drain.
func (p *Peers) serveImageCopy(w *writer, hr *http.Request) {
	var q cache.ImageCopyRequest
	if err := cluster.ReadJSON(hr, &q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if p.hooks.Memory.IsLow() || !p.memberSnapshot.Load().self.SharesCache {
		http.Error(w, "the node shares no copies now", http.StatusConflict)
		return
	}
	if p.inboundImageCopies.take(q.Host, inboundImageCopiesMax) != share.Allowed {
		p.stats.ImageCopiesRefused.Add(1)
		http.Error(w, "too many requests for copies", http.StatusConflict)
		return
	}
	defer p.inboundImageCopies.release(q.Host)
	copied, err := p.hooks.Cache.OpenImageCopy(hr.Context(), &q)
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	defer func() { _ = copied.Body.Close() }()
	h := w.Header()
	h["Content-Type"] = nil // otherwise net/http would look at the bytes
	h.Set("Content-Length", strconv.FormatInt(copied.Length, 10))
	h.Set(fieldVerdict, strconv.Itoa(int(copied.Verdict)))
	_, _ = io.Copy(w, copied.Body) // the other node notices a short body
}
