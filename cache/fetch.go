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
	"sync"
	"time"

	"edgecdn/cache/store"
	"edgecdn/internal/poison"
)

const copyBytes = 64 << 10

var copyBuffers = sync.Pool{New: func() any { return new([copyBytes]byte) }}

// clone copies r so that it outlives the engine's buffers.
func (r *Request) clone() *Request {
	c := *r
	c.key, c.values, c.owned, c.scratch = nil, nil, nil, nil
	c.Trace = r.Trace.Fork()
	c.Fields = slices.Clone(r.Fields)
	c.copyStrings(nil)
	return &c
}

// A role is how a request takes part in a fill.
type role int

const (
	roleRefused  role = iota // no more fills may be under way
	roleFetcher              // the fill was made for it
	roleFollower             // it waits for another's
	roleRetry                // none: another's has just ended, look again
)

// join takes part in the fill for what was not found or is to be validated, and
// starts it where there is none. key is what others join by, part what is wanted
// of the body (nil: all), shared whether others may take part.
func (c *Cache) join(r *Request, fd found, key string, part *slice, shared bool) (*fill, *follower, role) {
	hop := c.nextHop(r, part)
	c.mu.Lock()
	defer c.mu.Unlock()
	ofKnown := part != nil && part.of != nil
	if fd.order < c.purges.swept.Load() && !ofKnown {
		return nil, nil, roleRetry // what was not found out may have left the table
	}
	if shared = shared && r.mayWaitFor(c.fills[key]); shared {
		if f := c.fills[key]; f != nil && (ofKnown || !c.overtaken(f, r)) {
			c.stats.Collapsed.Add(1)
			return f, f.follow(), roleFollower
		}
		wanted := key
		if part != nil && part.of == nil {
			wanted = fd.key
		}
		// A fill is on the list until its response can be found.
		if stored, ok := c.store.Lookup(c.store.Hasher().Key(wanted)); ok {
			value, live := stored.Value(), c.admits(&stored)
			stored.Close()
			if live && value != any(fd.resp) && (fd.marker == nil || value != any(fd.marker)) {
				return nil, nil, roleRetry
			}
		}
	}
	if c.stats.Fills.Load() >= c.fillsMax || c.background.Err() != nil {
		c.stats.FillsRefused.Add(1)
		return nil, nil, roleRefused
	}
	f := c.newFill(r, fd.order)
	f.found, f.slice, f.ofKnown, f.length = fd, part, ofKnown, -1
	f.ready = make(chan struct{})
	f.peer.hop = hop
	c.begin(f)
	f.ctx, f.cancel = context.WithCancel(c.background)
	if shared {
		f.joined, f.keys, c.fills[key] = key, []string{key}, f
	}
	c.stats.Fills.Add(1)
	c.work.Add(1)
	reader := f.follow()
	go f.run()
	return f, reader, roleFetcher
}

// forget takes a fill off the list that others join from.
func (c *Cache) forget(f *fill) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unlist(f)
	c.flights.remove(f)
}

// unlist is forget for whoever holds mu.
func (c *Cache) unlist(f *fill) {
	for _, key := range f.keys {
		if c.fills[key] == f {
			delete(c.fills, key)
		}
	}
	f.keys = nil
}

// register lets others join a shared fill under one more key.
func (c *Cache) register(f *fill, key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.joined != "" && c.fills[key] == nil && !f.overtaken.Load() {
		f.keys, c.fills[key] = append(f.keys, key), f
	}
}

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

// askOrigin asks the origin for all or a part, with our own conditions if any.
func (f *fill) askOrigin(ctx context.Context, part *slice, validators []Field) (*fetched, error) {
	c := f.cache
	m := fetchScratches.Get().(*fetchScratch)
	out := c.outgoingIn(ctx, f.request, false, f.request.Route.Origin, m)
	out.early, out.scratch = f.addEarly, &m.origin
	f.scratch = m
	if part != nil {
		out.fields = part.ask(out.fields)
	}
	for _, v := range validators {
		out.fields = setField(out.fields, v.Name, v.Value)
	}
	sent := time.Now()
	resp, fields, err := c.forward(&out)
	f.origin = out.origin
	if err != nil {
		if context.Cause(ctx) != errPeerFirst {
			c.stats.FetchErrors.Add(1)
		}
		return nil, err
	}
	m.fetched = fetched{resp, c.receive(f.request, resp, fields, sent)}
	m.fetched.local = c.local(out.origin)
	return &m.fetched, nil
}

// fetchScratch is the memory of one request to an origin and of its response header.
type fetchScratch struct {
	scratch
	request http.Request
	fetched fetched
}

var fetchScratches = sync.Pool{New: func() any { return new(fetchScratch) }}

// recycle passes the memory of the fill's last request on to another fill, provided that the
// origin is done with it. What forward returned must not be used afterwards.
func (f *fill) recycle() {
	if m := f.scratch; m != nil && m.origin != nil {
		poison.Fields(m.fields)
		poison.Fields(m.fetched.fields)
		f.scratch = nil
		fetchScratches.Put(m)
	}
}

// receive reads the header of a response that has just arrived.
func (c *Cache) receive(r *Request, resp *http.Response, fields []Field, sent time.Time) received {
	now, rt := time.Now(), r.Route
	_, sized := fieldValue(fields, "content-length")
	fields = r.dropEchoedID(c.responseFields(resp, fields, now))
	if stripsCookies(r) {
		fields = without(fields, "set-cookie")
	}
	if rt.HSTS != "" {
		fields = without(fields, "strict-transport-security") // the engines say ours
	}
	got := received{status: resp.StatusCode, fields: fields, sized: sized, local: c.local(rt.Origin), requestTime: sent, responseTime: now}
	got.direct(rt)
	return got
}

// stripsCookies reports whether Set-Cookie is removed from the responses to r.
func stripsCookies(r *Request) bool {
	return r.Route.StripSetCookie && !r.Route.Bypass && (r.Method == http.MethodGet || r.Method == http.MethodHead)
}

// fetched is an origin's response with its header read.
type fetched struct {
	*http.Response
	received
}

// decide says what becomes of a response, by its header alone.
func (f *fill) decide(resp *fetched) error {
	c, rt := f.cache, f.request.Route
	f.fwdStatus = resp.status
	prior := f.prior()
	if f.found.resp != nil && resp.status == http.StatusNotModified {
		_ = resp.Body.Close() // a 304 has no body
		if prior != nil && confirms(resp.fields, prior) {
			if p := f.merged(&resp.received); p != nil {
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
		f.fwdStatus = resp.status
	}
	if f.peer.noStore != "" {
		f.relayFromPeer(resp)
		return nil
	}
	if prior != nil && serverError(resp.status) && prior.usableOnError(time.Now().UnixNano()) {
		_ = resp.Body.Close()
		f.standIn()
		return nil
	}
	if f.slice != nil && resp.status == http.StatusPartialContent {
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
	ok, why := storable(f.asked(), &resp.received, rt, resp.ContentLength)
	f.personal = !ok && why != "too-large"
	if !ok && why == "too-large" && sliceable(resp) {
		ok = true
	}
	if ok && c.unframed(resp.Response) {
		ok, why = false, detailUnframed
	}
	if _, few := groupsOf(resp.fields, rt.Groups); ok && !few {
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

func (f *fill) asked() asked {
	conds := conditionsOf(f.request.Fields)
	return asked{method: http.MethodGet, authorization: conds.authorization,
		noStore: conds.cacheFields && parseControl(f.request.Fields, "cache-control").noStore}
}

func serverError(status int) bool {
	return status == 500 || status == 502 || status == 503 || status == 504
}

// fail ends a fill that got no response. A stale stored response may stand in
// (RFC 5861 4).
func (f *fill) fail(err error) {
	if p := f.prior(); p != nil && p.usableOnError(time.Now().UnixNano()) {
		f.standIn()
		return
	}
	f.failWith(err)
}

// standIn serves the stale response that was to be validated.
func (f *fill) standIn() {
	f.cache.stats.StaleOnError.Add(1)
	f.detail = detailStaleIfError
	if f.found.resp.sliced {
		f.again(f.found.resp)
		return
	}
	f.serveStored(f.found.resp)
}

// again sends everybody back to what is stored, under header p.
func (f *fill) again(p *response) {
	f.found.close()
	f.verdict, f.resp = verdictAgain, p
	close(f.ready)
}

// serveStored lets everybody read the body that was found, under header p.
func (f *fill) serveStored(p *response) {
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
func (f *fill) merged(news *received) *response {
	rt, prior := f.request.Route, f.found.resp
	merged := *news
	merged.status = prior.status
	// Age is that of the news, not of the stored response (RFC 9111 4.2.3).
	merged.fields = freshened(prior, news.fields)
	merged.direct(rt)
	length := f.found.stored.Meta().Length
	if prior.sliced {
		length = -1
	}
	names, _ := varyNames(merged.fields)
	if ok, _ := storable(f.asked(), &merged, rt, length); !ok ||
		len(names) > 0 && (f.found.marker == nil || !contains(f.found.marker.varyBy, names)) {
		return nil
	}
	if groups, few := groupsOf(merged.fields, rt.Groups); !few || !inGroupsOf(prior, groups, rt.Groups) {
		return nil
	}
	p := merged.settle(rt)
	p.trailers, p.sliced, p.total, p.salt = prior.trailers, prior.sliced, prior.total, prior.salt
	p.index()
	return p
}

// renew stores the found response's new header.
func (f *fill) renew(p *response) {
	c := f.cache
	c.stats.Freshened.Add(1)
	lock := c.target(f.found.primary)
	lock.Lock()
	defer lock.Unlock()
	meta := f.meta(p, -1)
	if f.outdated(&meta) {
		return
	}
	key := c.store.Hasher().Key(f.found.key)
	if err := c.store.Freshen(key, meta); err != nil && !errors.Is(err, store.ErrNotFound) {
		c.stats.StoreErrors.Add(1)
	}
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
func (f *fill) freshen(p *response) {
	f.renew(p)
	if p.sliced {
		f.again(p)
		return
	}
	f.serveStored(p)
}

// passOn gives a response that may not be stored to the first client; the others
// ask for themselves, and for a while nobody waits for this key.
func (f *fill) passOn(resp *fetched, why string) {
	c := f.cache
	c.stats.Uncacheable.Add(1)
	f.request.Trace.SetUncacheable(why)
	if f.joined != "" && why != detailGraphQLErrors { // after PersistedQueryNotFound the next result is to be stored
		last := hitForMissTime
		if resp.status >= 500 || why == detailFallback {
			last = hitForMissErrorTime
		}
		c.markHitForMiss(f.joined, last, why)
	}
	c.forget(f)
	f.found.close()
	f.verdict, f.detail, f.fetched = verdictLive, why, resp
	f.offer(resp.Response)
	close(f.ready)
}

// meta makes what the store keeps of a response beside its body.
func (f *fill) meta(p *response, length int64) store.Meta {
	return store.Meta{
		Header: p.encode(), Length: length, Stored: time.Now().UnixNano(),
		FreshUntil: p.freshUntil, KeepUntil: p.keepUntil(), Order: f.order,
		URL: f.named.URL, Host: f.named.Host, Groups: f.cache.labels(f.request, p.fields.list()),
		MemoryOnly: f.borrowed(p), Wanted: f.request.Preload,
	}
}

// fillStore streams a storable response into the store and to all who follow.
func (f *fill) fillStore(resp *fetched) {
	c := f.cache
	resp.Response, resp.fields = c.withPage(f.request, resp.Response, resp.fields)
	p := resp.settle(f.request.Route)
	if p.status >= http.StatusBadRequest {
		p.status = resp.StatusCode // a page may have its own, and keeps the lifetime of the error
	}
	if p.encodable(f.request.Route, resp.ContentLength, len(resp.Trailer) > 0) {
		p.salt = newSalt()
		p.index()
	}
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
	trailers := trailersOf(resp.Response)
	if trailers == nil {
		f.recycle()
	} else {
		whole := *p
		whole.trailers, whole.salt = trailers, "" // no coded bodies: trailers may describe the bytes
		meta.Header = whole.encode()
	}
	meta.Length = f.written
	f.end(err, meta, trailers)
}

// end ends the body: stored when it is complete, broken for all when it is not.
func (f *fill) end(err error, meta store.Meta, trailers []Field) {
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
	buffer := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buffer)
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
func (f *fill) commit(meta store.Meta, trailers []Field) {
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
