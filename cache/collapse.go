package cache

// collapse.go lets requests for the same key share one fill, and serves each of them from it.

import (
	"context"
	"net/http"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/message"
)

func (c *Cache) filling(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fills[key] != nil
}

// revalidate fetches in the background, once for each key.
func (c *Cache) revalidate(r *message.Request, fd found) {
	fd.fwd = message.FwdStale
	f, reader, at := c.join(r, fd, fd.key, nil, true)
	if at != roleFetcher {
		fd.drop()
	}
	if at == roleFetcher {
		c.stats.Background.Add(1)
		r.Trace.SetBackground()
		f.abandon() // an answer that cannot be stored is of no use to anybody
	}
	if f != nil {
		reader.leave()
	}
}

// fetch takes part in a fill, as its first client or collapsed; true: look again.
func (x *exchange) fetch(fd found, shared bool) bool {
	var part *slice
	if start, ok := policy.SingleRangeStart(x.conds.Range); ok && fd.resp != nil && fd.resp.Sliced() && !x.conds.RepeatedRange {
		part = &slice{number: start / sliceBytes} // should it have changed, not all of it is wanted
	}
	f, reader, at := x.cache.join(x.r, fd, fd.key, part, shared && !x.r.AcceptsEvents())
	first := at == roleFetcher
	if !first {
		fd.drop()
	}
	switch at {
	case roleRetry:
		return true
	case roleRefused:
		x.pass(fd.fwd, "fills-refused")
		return false
	}
	defer reader.leave()
	x.r.Outcome = message.Outcome{Fwd: fd.fwd, Collapsed: !first}
	x.await(f, first)
	switch f.verdict {
	case verdictAgain:
		x.filled, x.filledStatus = fd.fwd, f.fwdStatus
		if f.detail == "" {
			return true
		}
		return x.sendSliced(&found{primary: fd.primary, key: fd.key, resp: f.resp, order: fd.order}, time.Now().UnixNano(), f.detail)
	case verdictFailed:
		x.failFetch(f.err)
		return false
	case verdictLive:
		x.sendUnstored(f, first)
		return false
	}
	return x.join(f, reader, first)
}

// await waits until the fill's response has been judged; it ends the handler when
// the client goes away first.
func (x *exchange) await(f *fill, first bool) {
	x.tellWaiting()
	err := f.await(x.hr.Context(), first, x.early)
	x.viaPeer = f.peer.answered.Load()
	x.r.Trace.Join(f.request.Trace)
	if err != nil {
		if first {
			f.abandon()
			f.cancelUnshared()
		}
		panic(http.ErrAbortHandler)
	}
}

// join answers from the fill's body while it grows; true: the response is not for
// this request, look again.
func (x *exchange) join(f *fill, reader *follower, first bool) bool {
	if !first && x.order > f.order && x.cache.purged(f) {
		return true
	}
	if why := x.unfit(f.resp); why != "" && (!first || why == "precondition") {
		x.pass(f.found.fwd, why)
		return false
	}
	if !first {
		if f.varies != nil && string(appendVariant([]byte(f.found.primary), x.r, f.varies)) != f.variant {
			return true
		}
		now := time.Now().UnixNano()
		if f.detail == "" && f.resp.Usable(now) == policy.UseValidate {
			if len(f.resp.Validators()) > 0 && f.awaitBody() {
				x.alone = true
				return true
			}
			x.pass(f.found.fwd, "not-reusable")
			return false
		}
	}
	x.conds.Negotiate(x.r, f.resp, f.length)
	a := x.conds.Select(x.r.Method, f.resp, f.length)
	written, done, storing := f.progress()
	if !done && a.Offset > written+farAhead {
		x.pass(message.FwdPartial, "")
		return false
	}
	now := time.Now().UnixNano()
	o := &x.r.Outcome
	o.Detail, o.Stored = f.detail, storing || f.found.resp != nil && f.detail == ""
	o.HasTTL, o.TTL = true, f.resp.TTL(now)
	if f.fwdStatus != a.Status {
		o.FwdStatus = f.fwdStatus
	}
	if f.kept {
		if coded := x.encode(f.found.key, f.resp, &a, now); coded != nil {
			defer coded.Close()
			x.sendBody(f.resp, coded, &a, now)
			return false
		}
	}
	if x.conds.Decompress {
		x.sendDecoded(f.resp, reader.reader(x.hr.Context()), &a, now)
		return false
	}
	x.sendFollowed(f, reader, &a, now)
	return false
}

// farAhead is how far beyond what has arrived a range may start and still wait
// for the fill; further on, it is fetched for itself.
const farAhead = 4 << 20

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
func (c *Cache) join(r *message.Request, fd found, key string, part *slice, shared bool) (*fill, *follower, role) {
	hop := c.nextHop(r, part)
	c.mu.Lock()
	defer c.mu.Unlock()
	ofKnown := part != nil && part.of != nil
	if fd.order < c.purges.SweptOrder() && !ofKnown {
		return nil, nil, roleRetry // what was not found out may have left the table
	}
	if shared = shared && mayWaitFor(r, c.fills[key]); shared {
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
			value, live := stored.Value(), c.purges.Admits(&stored)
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
