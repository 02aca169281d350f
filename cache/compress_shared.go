package cache

// compress_shared.go compresses a small body once for all clients of its fill, such as the viewers who wait for
// a live playlist.

import (
	"net/http"
	"sync"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/request/route"
)

// sharedCompressionMax is the largest body that is compressed once for a fill's clients.
const sharedCompressionMax = 256 << 10

// sharedCompressionWait is how long after the header its waiters wait for the whole body. It exceeds flushDelay,
// because on a busy node their waking up delays the fill.
const sharedCompressionWait = 100 * time.Millisecond

// sharedCompression holds a fill's body in each coding that a client has asked for.
type sharedCompression [len(route.Codings)]struct {
	once sync.Once
	body []byte // nil if it could not be compressed
}

// sendSharedCompressed sends the compressed body of a fill that has followers. Unless the body is small and
// complete soon after its header, it sends nothing and reports false.
func (x *exchange) sendSharedCompressed(f *fill, reader *follower, a policy.Selection, now int64) bool {
	shared, wait := f.compressed.Load(), flushDelay
	if reader.beforeVerdict {
		wait = sharedCompressionWait
	}
	if shared == nil || f.body.length > sharedCompressionMax || x.r.Method == http.MethodHead || !x.canStream() ||
		!mayStream(x.r, &x.conds, f.key) || !f.body.awaitEnd(wait-time.Since(f.headerAt)) {
		return false
	}
	coding := x.conds.StreamedCoding(f.body.length)
	result := &shared[coding]
	result.once.Do(func() {
		if result.body = f.compressWhole(coding); result.body != nil {
			x.queueCompressionAfterFill(f, f.key)
		}
	})
	if result.body == nil {
		return false
	}
	a.SetStreamed(coding)
	a.Length = int64(len(result.body))
	x.writeHeader(f.resp, &a, now, false)
	x.client.Write(result.body)
	x.markReusable()
	return true
}

// compressWhole compresses a body that has ended. It returns nil if the body is unsuitable or a limit is reached.
func (f *fill) compressWhole(coding int) []byte {
	if f.body.err != nil || f.body.written > sharedCompressionMax || len(f.body.trailers) > 0 {
		return nil
	}
	plain := make([]byte, f.body.written)
	if n, _, _ := f.body.tryRead(plain, 0); n < len(plain) {
		return nil
	}
	stream := f.cache.proxy.OpenCompressionStream(f.request.Route.Origin, coding, f.resp.Salt(), f.body.written)
	if stream == nil {
		return nil
	}
	defer stream.Release()
	return stream.Finish(plain)
}
