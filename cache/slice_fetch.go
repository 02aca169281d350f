package cache

// slice_fetch.go brings one slice of a body whose manifest is known, from an origin that may
// be careful: that counts requests, sends less than it was asked for, or has replicas with
// entity-tags of their own.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/message"
	"edgecdn/proxy"
)

const (
	// partTries bounds how often a part is asked for until the right one comes.
	partTries = 3
	// partsMax bounds the answers that one slice is put together from.
	partsMax = 256
	// partWait is how long an origin that is busy is left alone where it does not say, and
	// partWaitMax at most.
	partWait    = time.Second
	partWaitMax = 10 * time.Second
	// skipMax is how much is thrown away of a whole body that came for a part.
	skipMax = 64 << 20
)

var (
	errVoid = errors.New("cache: the stored parts are of another representation")
	errBusy = errors.New("cache: the origin did not answer a request for a part of a body")
)

// fetchSlice fills from a source that is at the slice, or asks the origin for it.
func (f *fill) fetchSlice() error {
	c, part := f.cache, f.slice
	from := c.sources.take(f.ctx, part.of.Salt(), part.number)
	f.fwdStatus = http.StatusPartialContent
	if from == nil {
		var err error
		if from, err = f.askPart(); err != nil {
			return err
		}
	}
	f.fillSlice(from, false)
	return nil
}

// askPart asks the origin for what is missing of the slice. Where the first answer is not
// that, all the rest of the body is asked for: one request where the origin counts them.
func (f *fill) askPart() (*source, error) {
	part := *f.slice
	part.have, part.toEnd, part.limit = f.written, part.onward, f.fetchLimit()
	var failed error
	for range partTries {
		ctx, cancel := context.WithCancel(f.cache.background)
		resp, err := f.forward(ctx, &part, nil)
		if err != nil {
			cancel()
			return nil, err
		}
		end, wait, err := f.checkPart(resp, part.span())
		if err == nil {
			s := &source{salt: part.of.Salt(), body: resp.Body, cancel: cancel, end: end, next: part.number}
			f.cache.sources.offer(s)
			return s, nil
		}
		_ = resp.Body.Close() // it is not what is missing
		cancel()
		if failed = err; wait < 0 || f.peer.retried.Load() && errors.Is(err, errBusy) {
			break
		}
		select {
		case <-time.After(wait):
		case <-f.ctx.Done():
			return nil, f.ctx.Err()
		}
		part.toEnd = true
	}
	return nil, failed
}

// checkPart says where the body of an answer for a part ends, in the whole, or why it is not
// that, and how long to wait before it is asked for again; less than 0: never.
func (f *fill) checkPart(resp *proxy.Response, want policy.Span) (end int64, wait time.Duration, err error) {
	manifest := f.slice.of
	value, _ := message.Get(resp.Fields, "content-range")
	at, size, ranged := policy.ParseContentRange(value)
	tag, _ := message.Get(resp.Fields, "etag")
	whole := resp.Received
	whole.Code = http.StatusOK
	storing, _ := policy.Storable(f.request, &whole, -1)
	switch {
	case resp.Code == http.StatusTooManyRequests || message.IsServerError(resp.Code):
		return 0, pause(resp.Fields), fmt.Errorf("%w: status %d", errBusy, resp.Code)
	case resp.Code != http.StatusOK && resp.Code != http.StatusPartialContent || !storing:
		return 0, -1, errVoid
	case tag != manifest.ETag():
		return 0, 0, errVoid // another replica's, perhaps
	case resp.Code == http.StatusPartialContent && ranged && size == manifest.Size() && at.Offset == want.Offset:
		return at.Offset + at.Length, 0, nil
	case resp.Code == http.StatusOK && resp.ContentLength == manifest.Size() && want.Offset <= skipMax:
		if _, err := io.CopyN(io.Discard, resp.Body, want.Offset); err != nil {
			return 0, 0, fmt.Errorf("%w: %w", errBusy, err)
		}
		return manifest.Size(), 0, nil
	}
	return 0, -1, errVoid
}

// pause is how long an origin wants to be left alone, within bounds.
func pause(fields []message.Field) time.Duration {
	value, ok := message.Get(fields, "retry-after")
	seconds, err := strconv.ParseUint(value, 10, 31)
	if !ok || err != nil {
		return partWait
	}
	return min(time.Duration(seconds)*time.Second, partWaitMax)
}

// fillSlice streams a part into the store and to all who follow it. Where it is
// the first of its body, everybody is sent to the manifest and finds it there.
func (f *fill) fillSlice(from *source, first bool) {
	c, part := f.cache, f.slice
	at := part.span()
	key := sliceKey(f.found.key, part.of, part.number)
	header := part.of.Part()
	meta := f.meta(header, at.Length)
	meta.KeepUntil, meta.Groups = endless, c.purges.Labels(f.request, part.of.Fields())
	writer, err := c.store.Create(c.store.Hasher().Key(key), meta)
	if err != nil {
		c.sources.drop(from) // the store will not have it
		c.stats.StoreErrors.Add(1)
		f.failWith(err)
		return
	}
	f.writer, f.resp, f.length, f.verdict = writer, header, at.Length, verdictFollow
	f.sliceKey = key
	if first {
		f.verdict = verdictAgain
	}
	f.mu.Lock()
	f.storing = true
	f.mu.Unlock()
	close(f.ready)
	f.end(f.copySlice(from), meta, nil)
}

// copySlice reads the slice from a source, and what is missing then from others.
func (f *fill) copySlice(from *source) error {
	at := f.slice.span()
	for parts, failures := 1, 0; ; parts++ {
		before := f.written
		err := f.copyBody(io.LimitReader(from.body, min(at.Offset+at.Length, from.end)-at.Offset-before))
		if f.written == at.Length {
			f.cache.sources.release(from, f.slice.number+1)
			return nil
		}
		f.cache.sources.drop(from)
		if err != nil || f.written == before {
			failures++
		}
		if errors.Is(err, errAbandoned) || f.ctx.Err() != nil || failures > partTries || parts == partsMax {
			return errBroken
		}
		if from, err = f.askPart(); err != nil {
			return err
		}
	}
}

// endSlice ends a fill that got no part for its slice. What is of another representation
// makes the manifest void.
func (f *fill) endSlice(err error) {
	if !errors.Is(err, errVoid) {
		f.failWith(err)
		return
	}
	c := f.cache
	c.stats.SlicesVoid.Add(1)
	c.tellPeers(f.request, []*message.Request{f.request}, nil) // or the owner would supply it again
	if err := c.store.Remove(c.store.Hasher().Key(f.found.key)); err != nil {
		c.stats.StoreErrors.Add(1)
	}
	c.forget(f)
	f.again(nil)
}
