package cache

// fill.go implements a fill: one fetch for the store, shared by several clients. The client that
// started it is the leader.
//
// A fill is registered under its key, closes ready when the header has a verdict, and then grows until
// the body is complete or truncated. The fill's goroutine writes the body. Clients read at their own
// pace, from the store's Writer and later from the committed object. The fill outlives its leader and
// does not wait for slow clients, except in overflow: if the store accepts no more bytes, the fill
// buffers a tail of up to tailMax bytes.
//
// Lock order: Cache.mu, then fill.mu. Neither is held during network I/O.

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/message"
	"edgecdn/proxy"
)

type verdict int

const (
	verdictFollow   verdict = iota + 1 // the body can be read from the fill
	verdictUnstored                    // only the leader gets the response; the others are passed through
	verdictFailed                      // no response
	verdictLookup                      // the response is in the store: repeat the lookup
)

const (
	// tailMax limits a fill's buffer in overflow.
	tailMax = 1 << 20
	// tailsMax limits all tails together. Above it, each fill buffers only one read.
	tailsMax = 64 << 20
	// abandonMax limits the bytes that a fill fetches without readers.
	abandonMax = 64 << 20
	// abandonTime limits the time without readers for a body of unknown length, which may be a live
	// stream.
	abandonTime = 30 * time.Second
	// earlyMax limits the 1xx responses relayed for one request.
	earlyMax = 8
)

var (
	errAbandoned = errors.New("cache: all clients have left")
	errTruncated = errors.New("cache: the response was truncated")
)

type earlyResponse struct {
	status int
	fields []message.Field
}

type fill struct {
	cache      *Cache
	request    *message.Request // a copy that outlives the client's
	found      lookupResult     // the lookup that caused the fill; the fill owns found.stored
	joinKey    string           // the key that requests join by; "" if the fill is not shared
	variant    string           // the secondary key and its marker, if the response has Vary
	marker     *policy.Response
	slice      *slice   // nil if the whole body is fetched
	keys       []string // the fill's keys in Cache.fills; guarded by Cache.mu
	ctx        context.Context
	cancel     context.CancelFunc
	order      uint64     // latest purge when the fetch began; changes only before ready, under Cache.mu
	purgeNames store.Meta // the purge names known from the request
	// superseded is set if a purge has made the fill obsolete. The fill must then not overwrite a newer
	// fill's response.
	superseded  atomic.Bool
	hasManifest bool // the fill fetches a slice of an existing manifest
	joinOnly    bool // it must not start; see decision.joinOnly

	peer  peerFill
	guest *guestFetch // nil unless it is a guest fetch

	ready chan struct{} // closed when the fields below are set
	verdict
	resp        *policy.Response
	length      int64 // body length; -1 if unknown
	fwdStatus   int
	detail      string
	origin      string          // the last origin tried
	hasTrailers bool            // trailers were announced
	fromStore   bool            // the body comes from the store
	fetched     *proxy.Response // set with verdictUnstored
	personal    bool            // with verdictUnstored: unstorable for a reason other than size
	sliceKey    string          // set if the body is a slice
	confirmed   string          // the salt of the manifest that the origin has just sent or confirmed
	storing     bool
	err         error

	mu         sync.RWMutex
	changed    broadcast // woken whenever a field below changes
	early      []earlyResponse
	unstored   *http.Response
	leaderGone bool // the leader will not take an unstored response
	written    int64
	done       bool
	bodyErr    error
	trailers   []message.Field
	writer     store.Writer
	stored     *store.Stored // set after Commit, or from the start if the body is already stored
	readers    []*follower
	idleSince  time.Time // when the last reader left, or the body began without one
	tail       []byte    // in overflow, the bytes from tailAt on
	tailAt     int64
	overflow   bool
}

// follower is one reader of a fill.
type follower struct {
	fill  *fill
	off   int64 // written under fill.mu
	index int   // index in fill.readers; -1 after leave
}

// signal wakes the fill's waiters. The caller holds mu.
func (f *fill) signal() { f.changed.wake() }

// await waits for the verdict. Only the leader gets 1xx responses, because they arrive before it is
// known whether the response is personal.
func (f *fill) await(ctx context.Context, leader bool, early func(earlyResponse)) error {
	sent := 0
	for {
		f.mu.RLock()
		hints, changed := f.early[sent:], f.changed.next()
		f.mu.RUnlock()
		for _, e := range hints {
			if leader {
				early(e)
			}
		}
		sent += len(hints)
		select {
		case <-f.ready:
			return nil
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (f *fill) addEarly(status int, fields []message.Field) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.early) < earlyMax {
		f.early = append(f.early, earlyResponse{status, slices.Clone(fields)})
		f.signal()
	}
}

// follow adds a reader, which must call leave. It may be called before ready, to register a waiting
// client.
func (f *fill) follow() *follower {
	r := &follower{fill: f}
	f.mu.Lock()
	defer f.mu.Unlock()
	r.index, f.readers = len(f.readers), append(f.readers, r)
	return r
}

// leave removes a reader. The last one releases the body.
func (r *follower) leave() {
	f := r.fill
	f.mu.Lock()
	if last := len(f.readers) - 1; r.index >= 0 {
		f.readers[last].index, f.readers[r.index] = r.index, f.readers[last]
		f.readers, r.index = f.readers[:last], -1
	}
	f.idleSince = time.Now()
	f.signal()
	unwanted := len(f.readers) == 0 && !f.done && (f.overflow || f.storing && !f.worthFinishing())
	if len(f.readers) == 0 && f.done {
		f.releaseBody()
	}
	f.mu.Unlock()
	if unwanted {
		f.cancelIfUnread()
	}
}

// cancelIfUnread unlists and cancels the fill, unless a reader has joined meanwhile.
func (f *fill) cancelIfUnread() {
	c := f.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.readers) == 0 {
		c.unlist(f)
		f.cancel()
	}
}

// worthFinishing reports whether to keep fetching without readers, for future requests. The caller holds
// mu.
func (f *fill) worthFinishing() bool {
	if f.length >= 0 {
		return f.length-f.written <= abandonMax
	}
	return f.written <= abandonMax && time.Since(f.idleSince) < abandonTime
}

// releaseBody releases a finished body that has no readers. The caller holds mu.
func (f *fill) releaseBody() {
	f.setTail(nil)
	if f.stored != nil {
		f.stored.Close()
		f.stored = nil
	}
	if f.writer != nil {
		f.writer.Abort()
		f.writer = nil
	}
}

// read reads at the follower's position, waiting for bytes to arrive. Only a complete body ends with
// io.EOF.
func (r *follower) read(ctx context.Context, p []byte) (int, error) {
	for {
		n, changed, err := r.fill.tryRead(p, r.off)
		if n > 0 || err != nil {
			r.advance(int64(n))
			return n, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// reader returns the body from the follower's position on.
func (r *follower) reader(ctx context.Context) io.Reader {
	return readerFunc(func(p []byte) (int, error) { return r.read(ctx, p) })
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// advance moves the follower forward by n bytes. In overflow it wakes the fetch, which may be waiting
// for buffer space.
func (r *follower) advance(n int64) {
	r.fill.mu.Lock()
	defer r.fill.mu.Unlock()
	r.off += n
	if r.fill.overflow {
		r.fill.signal()
	}
}

// tryRead reads at off. If no bytes are available yet, it returns a channel to wait on.
func (f *fill) tryRead(p []byte, off int64) (n int, changed <-chan struct{}, err error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if n, err = f.readAt(p, off); n == 0 && err == nil {
		changed = f.changed.next()
	}
	return n, changed, err
}

// readAt returns 0 and nil if no bytes are available yet. The caller holds mu for reading.
func (f *fill) readAt(p []byte, off int64) (int, error) {
	have := f.written - off
	if f.storing && !f.done && f.written == f.length {
		have-- // hold back the last byte until the commit, so that the client's next request is a hit
	}
	if have <= 0 {
		switch {
		case f.bodyErr != nil:
			return 0, f.bodyErr
		case f.done:
			return 0, io.EOF
		}
		return 0, nil
	}
	p = p[:min(int64(len(p)), have)]
	if f.overflow && off >= f.tailAt {
		return copy(p, f.tail[off-f.tailAt:]), nil
	}
	if f.overflow {
		p = p[:min(int64(len(p)), f.tailAt-off)]
	}
	var from io.ReaderAt = f.writer
	if f.stored != nil {
		from = f.stored
	}
	n, err := from.ReadAt(p, off)
	if n == len(p) {
		err = nil
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// add appends bytes to the body. After an error the fetch should stop.
func (f *fill) add(p []byte) error {
	if limit := f.request.Route.MaxBytes; !f.overflow && f.length < 0 && limit > 0 && f.written+int64(len(p)) > limit {
		f.cache.markHitForMiss(f.joinKey, hitForMissTime, "too-large")
		f.enterOverflow()
	}
	if !f.overflow {
		if _, err := f.writer.Write(p); err == nil {
			f.mu.Lock()
			f.written += int64(len(p))
			f.signal()
			unwanted := len(f.readers) == 0 && !f.worthFinishing()
			f.mu.Unlock()
			if unwanted {
				f.cancelIfUnread()
				return f.ctx.Err()
			}
			return nil
		}
		if !f.isPeerCopy(f.resp) { // not an error for a peer's copy, which may be too large for memory
			f.cache.stats.StoreErrors.Add(1)
		}
		f.enterOverflow()
	}
	return f.addTail(p)
}

// enterOverflow stops storing the body. Further bytes are buffered only until they are read.
func (f *fill) enterOverflow() {
	f.cache.unregister(f)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.overflow, f.tailAt, f.storing = true, f.written, false
}

func (f *fill) addTail(p []byte) error {
	for {
		f.mu.Lock()
		f.trimTail()
		if len(f.readers) == 0 {
			f.mu.Unlock()
			return errAbandoned
		}
		if len(f.tail) == 0 || len(f.tail)+len(p) <= tailMax && f.cache.tails.Load() < tailsMax {
			f.setTail(append(f.tail, p...))
			f.written += int64(len(p))
			f.signal()
			f.mu.Unlock()
			return nil
		}
		changed := f.changed.next()
		f.mu.Unlock()
		select {
		case <-changed:
		case <-f.ctx.Done():
			return f.ctx.Err()
		}
	}
}

// trimTail frees the bytes that all readers have read, including those in the store's Writer. The
// caller holds mu.
func (f *fill) trimTail() {
	low := f.written
	for _, r := range f.readers {
		low = min(low, r.off)
	}
	if low >= f.tailAt && f.writer != nil {
		f.writer.Abort()
		f.writer = nil
	}
	if n := low - f.tailAt; n > 0 {
		f.tailAt = low
		if rest := f.tail[n:]; len(rest) > 0 || f.cache.tails.Load() < tailsMax {
			f.tail = append(f.tail[:0], rest...)
		} else {
			f.setTail(nil)
		}
	}
}

// setTail replaces the tail and updates the total in Cache.tails. The caller holds mu.
func (f *fill) setTail(tail []byte) {
	f.cache.tails.Add(int64(cap(tail) - cap(f.tail)))
	f.tail = tail
}

// finish ends the body, which is complete if bodyErr is nil. It unlists the fill first, so that no
// reader can join after the body is released.
func (f *fill) finish(stored *store.Stored, bodyErr error) {
	f.cache.unregister(f)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.done, f.bodyErr = true, bodyErr
	if stored != nil {
		f.stored, f.writer = stored, nil
	}
	f.signal()
	if len(f.readers) == 0 {
		f.releaseBody()
	}
}

// progress returns the bytes received, whether the body has ended, and whether it is being stored.
func (f *fill) progress() (written int64, done, storing bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.written, f.done, f.storing
}

// endTrailers returns the trailers of a complete body.
func (f *fill) endTrailers() []message.Field {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.trailers
}

// offerUnstored saves an unstorable response for the leader, or closes it if the leader has
// disconnected.
func (f *fill) offerUnstored(resp *http.Response) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leaderGone {
		_ = resp.Body.Close()
		f.cancel()
		return
	}
	f.unstored = resp
}

// takeUnstored returns the response from offerUnstored. Later calls return nil.
func (f *fill) takeUnstored() *http.Response {
	f.mu.Lock()
	defer f.mu.Unlock()
	resp := f.unstored
	f.unstored = nil
	return resp
}

// abandon records that the leader has disconnected, and closes a response offered to it.
func (f *fill) abandon() {
	f.mu.Lock()
	f.leaderGone = true
	f.mu.Unlock()
	if resp := f.takeUnstored(); resp != nil {
		_ = resp.Body.Close()
		f.cancel()
	}
}

// cancelUnshared cancels a fetch that no other request can join.
func (f *fill) cancelUnshared() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.joinKey == "" {
		f.cancel()
	}
}

// bodyWait is how long a client waits for a body to be stored, in order to revalidate it instead
// of downloading it again.
const bodyWait = time.Second

// awaitBody reports whether the body is complete within bodyWait.
func (f *fill) awaitBody() bool {
	timeout := time.After(bodyWait)
	for {
		changed := f.changed.next()
		if _, done, storing := f.progress(); done || !storing {
			return done
		}
		select {
		case <-changed:
		case <-timeout:
			return false
		}
	}
}
