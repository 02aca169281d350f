package cache

// fetch.go forwards requests for the store: one fetch for all who want the same
// (collapsed forwarding), judged when its header is there and before anybody is
// answered, streamed while it fills.

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/internal/buffers"
	"edgecdn/message"
	"edgecdn/proxy"
)

// run is the fill's goroutine.
func (f *fill) run() {
	defer f.cache.work.Done()
	defer f.cache.stats.Fills.Add(-1)
	defer f.cache.forget(f)
	if f.slice != nil && f.slice.of != nil {
		if err := f.fetchSlice(); err != nil {
			f.endSlice(err)
		}
		f.cancel()
		return
	}
	resp, err := f.forward(f.ctx, f.slice, f.found.validators())
	switch {
	case failingFetch(resp, err) && f.fallBack(resp, err):
		err = nil
	case err == nil:
		err = f.decide(resp)
	}
	if err != nil {
		f.fail(err)
	}
	if f.verdict != verdictLive { // then it is the first client's to end
		f.cancel()
	}
}

// askOrigin fetches the body, or a part of it, from the origin.
func (f *fill) askOrigin(ctx context.Context, part *slice, conditions []message.Field) (resp *proxy.Response, err error) {
	if part != nil {
		conditions = append(part.ask(nil), conditions...)
	}
	resp, f.origin, err = f.cache.proxy.FetchShared(ctx, f.request, conditions, f.addEarly)
	return resp, err
}

// decide says what becomes of a response, by its header alone.
func (f *fill) decide(resp *proxy.Response) error {
	c, rt := f.cache, f.request.Route
	f.fwdStatus = resp.Code
	prior := f.prior()
	if f.found.resp != nil && resp.Code == http.StatusNotModified {
		_ = resp.Body.Close() // a 304 has no body
		if prior != nil && policy.Confirms(resp.Fields, prior) {
			if p := f.merged(&resp.Received); p != nil {
				f.freshen(p)
				return nil
			}
			f.dropPrior()
			prior = nil
		} // else it speaks of something that we do not have. Ask for the whole.
		if prior == nil {
			f.restart()
		}
		var err error
		if resp, err = f.forward(f.ctx, f.slice, nil); err != nil {
			return err
		}
		f.fwdStatus = resp.Code
	}
	if f.peer.noStore != "" {
		f.relayFromPeer(resp)
		return nil
	}
	if prior != nil && message.IsServerError(resp.Code) && prior.UsableOnError(time.Now().UnixNano()) {
		_ = resp.Body.Close()
		f.standIn()
		return nil
	}
	if f.slice != nil && resp.Code == http.StatusPartialContent {
		f.takeFirstPart(resp)
		return nil
	}
	if f.slice != nil { // the origin answered with the whole
		f.slice = nil
		c.register(f, f.found.key)
	}
	if rt.GraphQL && f.refuseGraphQL(resp) {
		return nil
	}
	ok, why := policy.Storable(f.request, &resp.Received, resp.ContentLength)
	f.personal = !ok && why != "too-large"
	if !ok && why == "too-large" && sliceable(resp) {
		ok = true
	}
	if ok && c.proxy.IsUnframed(resp.Response) {
		ok, why = false, detailUnframed
	}
	if _, few := policy.Groups(resp.Fields, rt.Groups); ok && !few {
		c.stats.GroupsRefused.Add(1)
		ok, why = false, "too-many-groups"
	}
	if !ok {
		f.passOn(resp, why)
		return nil
	}
	if resp.ContentLength > sliceOver && sliceable(resp) {
		f.sliceWhole(resp)
		return nil
	}
	f.fillStore(resp)
	return nil
}

// fail ends a fill that got no response. A stale stored response may stand in
// (RFC 5861 4).
func (f *fill) fail(err error) {
	if p := f.prior(); p != nil && p.UsableOnError(time.Now().UnixNano()) {
		f.standIn()
		return
	}
	f.failWith(err)
}

// standIn serves the stale response that was to be validated.
func (f *fill) standIn() {
	f.cache.stats.StaleOnError.Add(1)
	f.detail = detailStaleIfError
	if f.found.resp.Sliced() {
		f.again(f.found.resp)
		return
	}
	f.serveStored(f.found.resp)
}

// again sends everybody back to what is stored, under header p.
func (f *fill) again(p *policy.Response) {
	f.found.close()
	f.verdict, f.resp = verdictAgain, p
	close(f.ready)
}

// serveStored lets everybody read the body that was found, under header p.
func (f *fill) serveStored(p *policy.Response) {
	f.verdict, f.resp, f.kept = verdictFollow, p, true
	f.length = f.found.stored.Meta().Length
	f.mu.Lock()
	f.written = f.length
	f.mu.Unlock()
	stored := f.found.stored
	f.found.stored = nil
	f.finish(stored, nil)
	close(f.ready)
}

// merged returns what the stored response becomes with a 304, or with the answer to
// a HEAD (RFC 9111 3.2, 4.3.4, 4.3.5). nil: it may not be stored any longer.
func (f *fill) merged(news *policy.Received) *policy.Response {
	return f.found.resp.Updated(f.request, *news, f.found.marker, f.found.stored.Meta().Length)
}

// renew stores the found response's new header.
func (f *fill) renew(p *policy.Response) {
	c := f.cache
	c.stats.Freshened.Add(1)
	lock := c.target(f.found.primary)
	lock.Lock()
	defer lock.Unlock()
	meta := f.meta(p, -1)
	key := c.store.Hasher().Key(f.found.key)
	if f.outdated(&meta) || f.replaced(key) {
		return
	}
	if err := c.store.Freshen(key, meta); err != nil && !errors.Is(err, store.ErrNotFound) {
		c.stats.StoreErrors.Add(1)
	}
}

// replaced reports whether a concurrent fill has stored another representation under key. Its
// body must not get the revalidated header. The caller holds the target's lock.
func (f *fill) replaced(key store.Key) (replaced bool) {
	old := f.found.resp
	for i, stored := range f.cache.store.Peek(key) {
		if p, ok := stored.Value().(*policy.Response); ok && i == 0 {
			replaced = p.Salt() != old.Salt() || p.Status() != old.Status() || p.Coding() != old.Coding() ||
				stored.Meta().Length != f.found.stored.Meta().Length || !slices.Equal(p.Validators(), old.Validators())
		}
		stored.Close()
	}
	return replaced
}

// dropPrior forgets what was to be validated: it may not be stored any longer.
func (f *fill) dropPrior() {
	c := f.cache
	if !f.overtaken.Load() { // else another may have taken its place
		if err := c.store.Remove(c.store.Hasher().Key(f.found.key)); err != nil {
			c.stats.StoreErrors.Add(1)
		}
	}
	f.found.close()
	f.found.resp = nil
}

// freshen answers with the stored response that a 304 has confirmed.
func (f *fill) freshen(p *policy.Response) {
	f.renew(p)
	if p.Sliced() {
		f.again(p)
		return
	}
	f.serveStored(p)
}

// passOn gives a response that may not be stored to the first client; the others
// ask for themselves, and for a while nobody waits for this key.
func (f *fill) passOn(resp *proxy.Response, why string) {
	c := f.cache
	c.stats.Uncacheable.Add(1)
	f.request.Trace.SetUncacheable(why)
	if last := hitForMissDuration(f.request, resp.Code, why); last > 0 {
		c.markHitForMiss(f.joined, last, why)
	}
	c.forget(f)
	f.found.close()
	f.verdict, f.detail, f.fetched = verdictLive, why, resp
	f.offer(resp.Response)
	close(f.ready)
}

// meta makes what the store keeps of a response beside its body.
func (f *fill) meta(p *policy.Response, length int64) store.Meta {
	return store.Meta{
		Header: p.Encode(), Length: length, Stored: time.Now().UnixNano(),
		FreshUntil: p.FreshUntil(), KeepUntil: p.KeepUntil(), Order: f.order,
		URL: f.named.URL, Host: f.named.Host, Groups: f.cache.purges.Labels(f.request, p.Fields()),
		MemoryOnly: f.borrowed(p), Wanted: f.request.Preload,
	}
}

// fillStore streams a storable response into the store and to all who follow.
func (f *fill) fillStore(resp *proxy.Response) {
	c := f.cache
	resp.Response, resp.Fields = c.proxy.WithPage(f.request, resp.Response, resp.Fields)
	p := resp.Whole(f.request.Route, resp.StatusCode, resp.ContentLength, len(resp.Trailer) > 0)
	key, meta := f.chooseKey(p), f.meta(p, resp.ContentLength)
	meta.MemoryOnly = meta.MemoryOnly || f.smallPublished(resp.ContentLength)
	writer, err := f.createBody(c.store.Hasher().Key(key), &meta)
	if err != nil {
		c.stats.StoreErrors.Add(1)
		f.passOn(resp, "store-full")
		return
	}
	f.found.close()
	f.writer, f.resp, f.length, f.verdict = writer, p, resp.ContentLength, verdictFollow
	f.announced = len(resp.Trailer) > 0
	f.mu.Lock()
	f.storing, f.alone = !f.overflow, time.Now()
	f.mu.Unlock()
	close(f.ready)
	err = f.copyBody(resp.Body)
	_ = resp.Body.Close() // read to its end, or broken
	trailers := message.Trailers(resp.Response)
	if trailers == nil {
		resp.Release()
	} else {
		meta.Header = p.WithTrailers(trailers).Encode()
	}
	meta.Length = f.written
	f.end(err, meta, trailers)
}

// end ends the body: stored when it is complete, broken for all when it is not.
func (f *fill) end(err error, meta store.Meta, trailers []message.Field) {
	if err == nil {
		f.commit(meta, trailers)
		return
	}
	if !errors.Is(err, errAbandoned) && f.ctx.Err() == nil {
		f.cache.stats.Truncated.Add(1)
	}
	f.finish(nil, errBroken)
}

func (f *fill) copyBody(body io.Reader) error {
	buffer := buffers.Get()
	defer buffers.Put(buffer)
	for {
		n, err := body.Read(buffer[:])
		if n > 0 {
			if err := f.add(buffer[:n]); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// commit makes the complete response visible, unless it was invalidated or the
// store gave up meanwhile.
func (f *fill) commit(meta store.Meta, trailers []message.Field) {
	c := f.cache
	lock := c.target(f.found.primary)
	lock.Lock()
	f.mu.Lock()
	f.trailers = trailers
	if f.overflow || f.outdated(&meta) {
		f.mu.Unlock()
		lock.Unlock()
		f.finish(nil, nil)
		return
	}
	stored, err := f.writer.Commit(meta)
	if err == nil { // in the same breath: a committed Writer cannot be read
		f.writer, f.stored = nil, stored
	}
	f.mu.Unlock()
	lock.Unlock()
	switch {
	case err == nil:
		c.stats.Stored.Add(1)
	case !errors.Is(err, store.ErrNotFound): // purged; else readers go on with what was written
		c.stats.StoreErrors.Add(1)
	}
	f.finish(stored, nil)
}

// failingFetch says whether a fill has fetched nothing, or a 5xx.
func failingFetch(resp *proxy.Response, err error) bool { return err != nil || resp.StatusCode >= 500 }

// fallBack is that of a fill; true: it has an answer, for its first client alone.
func (f *fill) fallBack(resp *proxy.Response, err error) bool {
	if p := f.prior(); p != nil && p.UsableOnError(time.Now().UnixNano()) && (err != nil || message.IsServerError(resp.Code)) {
		return false // stale comes first
	}
	other := f.cache.proxy.FallBackShared(f.limitRetries(f.ctx), f.request, f.origin, f.addEarly, resp, err)
	if other == nil {
		return false
	}
	f.fwdStatus, f.slice = other.StatusCode, nil
	f.passOn(other, proxy.DetailFallback)
	return true
}

// failWith ends a fill without a stored response that could stand in. Who comes once
// that is known asks again: it is a failure of those who waited alone.
func (f *fill) failWith(err error) {
	f.cache.forget(f)
	f.found.close()
	f.verdict, f.err = verdictFailed, err
	close(f.ready)
}
