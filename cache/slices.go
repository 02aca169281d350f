package cache

// slices.go keeps large bodies in slices of sliceBytes, each an object of its own
// under a key made of the response's key, a salt and its number. A manifest under
// the response's key holds header, size and salt. Slices are fetched by Range when
// somebody wants their bytes, so that a seek in a large video costs a few slices,
// and partial responses are stored, reused, combined and completed (RFC 9111 3.3,
// 3.4). That needs a strong ETag, a known size and an origin that knows ranges; a
// slice whose validator is another's makes the manifest void.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/message"
	"edgecdn/proxy"
)

const (
	sliceBytes = store.BodyMax
	// sliceOver is the size over which a whole response is kept in slices.
	sliceOver = 32 << 20
	// onwardAfter is how many slices in a row are asked for one by one: who only looks into
	// a video wants no more, a download goes on.
	onwardAfter = 4
)

// slice is a part of a body to be fetched.
type slice struct {
	number int64
	// of is the manifest that the part belongs to; nil when it is not known yet.
	of *policy.Response
	// have is how much of it is there already; toEnd: all that follows is wanted too, up to
	// the offset limit.
	have, limit int64
	toEnd       bool
	// onward: whoever wants it reads on. So the origin is asked for the rest of the body
	// with it, if it has to be asked.
	onward bool
	// clientEnd is where the client's range ends. While the manifest is unknown, the origin is asked
	// for that much, so that a response that may not be stored still serves the client.
	clientEnd int64
}

// span is what is missing.
func (s *slice) span() policy.Span {
	at := policy.Span{Offset: s.number*sliceBytes + s.have, Length: sliceBytes - s.have}
	switch {
	case s.toEnd:
		at.Length = min(s.of.Size(), s.limit) - at.Offset
	case s.of != nil:
		at.Length = min(at.Length, s.of.Size()-at.Offset)
	}
	return at
}

// ask adds the fields that ask the origin for the part.
func (s *slice) ask(fields []message.Field) []message.Field {
	at := s.span()
	switch {
	case s.of != nil:
	case s.clientEnd > math.MaxInt64-sliceBytes:
		at.Length = -1
	case s.clientEnd > at.Offset:
		at.Length = (s.clientEnd+sliceBytes-1)/sliceBytes*sliceBytes - at.Offset
	}
	fields = append(message.Drop(fields, "range"), policy.RangeField(at))
	if s.of != nil {
		fields = message.Set(fields, "if-range", s.of.ETag())
	}
	return fields
}

// sliceKey is the key of a slice; the part of a body whose manifest is not known
// yet has one that nothing is stored under.
func sliceKey(key string, manifest *policy.Response, number int64) string {
	salt := ""
	if manifest != nil {
		salt = manifest.Salt()
	}
	return key + "\nslice" + salt + ":" + strconv.FormatInt(number, 10)
}

// sliceable says whether the rest of a body can be asked for part by part.
func sliceable(resp *proxy.Response) bool {
	ranges, _ := message.Get(resp.Fields, "accept-ranges")
	return resp.Code == http.StatusOK && strings.EqualFold(ranges, "bytes") && resp.HasStrongETag() && len(resp.Trailer) == 0
}

// sliceWhole begins to keep a large response in slices: the manifest, and the
// first slice from what the origin is sending already.
func (f *fill) sliceWhole(resp *proxy.Response) {
	manifest, err := f.writeManifest(resp, resp.ContentLength, 0)
	if err != nil {
		f.passOn(resp, "store-full")
		return
	}
	f.slice = &slice{number: 0, of: manifest}
	f.fillFirstSlice(resp, resp.ContentLength)
}

// takeFirstPart takes the first part of a body that nothing is known of.
func (f *fill) takeFirstPart(resp *proxy.Response) {
	value, _ := message.Get(resp.Fields, "content-range")
	at, size, ok := policy.ParseContentRange(value)
	whole := *resp
	whole.Code, whole.Fields = http.StatusOK, message.Without(resp.Fields, "content-range")
	storing, why := policy.Storable(f.request, &whole.Received, -1)
	want := f.slice.span()
	unchecked := f.request.Route.GraphQL && isJSON(resp.Fields) // a part cannot be checked for errors
	if !ok || !storing || unchecked || !resp.HasStrongETag() || at.Offset != want.Offset {
		f.personal = !storing
		f.passOn(resp, cmp.Or(why, "not-sliceable"))
		return
	}
	if at.Length == size && size <= sliceBytes { // it is all there is
		if whole.ContentLength != size { // the framing would not reveal a short body
			whole.ContentLength, whole.Body = size, sizedBody(whole.Body, size)
		}
		f.slice = nil
		f.fillStore(&whole)
		return
	}
	manifest, err := f.writeManifest(&whole, size, f.slice.number)
	if err != nil {
		f.passOn(resp, "store-full")
		return
	}
	f.slice.of = manifest
	f.fillFirstSlice(resp, at.Offset+at.Length)
}

// fillFirstSlice fills from the response that began a body kept in slices, whose own body
// ends at end of that.
func (f *fill) fillFirstSlice(resp *proxy.Response, end int64) {
	s := &source{salt: f.slice.of.Salt(), body: resp.Body, end: min(end, f.fetchLimit()), next: f.slice.number}
	f.mu.Lock()
	s.cancel = f.cancel // the request may outlast f
	f.ctx, f.cancel = context.WithCancel(f.cache.background)
	f.mu.Unlock()
	f.cache.sources.offer(s)
	f.fillSlice(s, true)
}

// writeManifest stores header and size of a body kept in slices. The fill can be
// joined by the slice that it brings before anybody can know of it.
func (f *fill) writeManifest(resp *proxy.Response, size, number int64) (*policy.Response, error) {
	c := f.cache
	p := resp.Manifest(f.request.Route, size)
	f.peer.sliced = true
	key := f.chooseKey(p)
	f.sliceKey = sliceKey(key, p, number)
	c.register(f, f.sliceKey)
	meta := f.meta(p, 0)
	writer, err := c.store.Create(c.store.Hasher().Key(key), meta)
	if err != nil {
		return nil, err
	}
	defer writer.Abort()
	lock := c.target(f.found.primary)
	lock.Lock()
	defer lock.Unlock()
	if f.outdated(&meta) {
		return nil, errPurged
	}
	stored, err := writer.Commit(meta)
	if err != nil {
		return nil, err
	}
	stored.Close()
	f.found.close()
	f.found.key = key
	c.stats.Sliced.Add(1)
	return p, nil
}

// rangeMiss fetches the slice that a range starts in; true: look again.
func (x *exchange) rangeMiss(fd found, first int64) bool {
	c := x.cache
	part := &slice{number: first / sliceBytes, clientEnd: policy.SingleRangeEnd(x.conds.Range)}
	key := sliceKey(fd.key, nil, part.number)
	if why := x.hitForMissReason(key); why != "" {
		x.r.Trace.SetUncacheable(why)
		x.pass(fd.fwd, "hit-for-miss")
		return false
	}
	f, reader, at := c.join(x.r, fd, key, part, true)
	switch at {
	case roleRetry:
		return true
	case roleRefused:
		x.pass(fd.fwd, "fills-refused")
		return false
	}
	defer reader.leave()
	leader := at == roleFetcher
	x.r.Outcome = message.Outcome{Fwd: fd.fwd, Collapsed: !leader}
	x.await(f, leader)
	switch f.verdict {
	case verdictAgain:
		x.filled, x.filledStatus = fd.fwd, f.fwdStatus
		return true
	case verdictFollow:
		return x.join(f, reader, leader)
	case verdictFailed:
		x.failFetch(f.err)
		return false
	}
	x.sendUnstored(f, leader)
	return false
}

// pieces sends a sliced body. The first slice is at hand before the header is
// written, so that a manifest that proves void costs no broken response.
type pieces struct {
	x        *exchange
	fd       *found
	manifest *policy.Response
	open     *follower     // of the slice at number, when it is being fetched
	stored   *store.Stored // of the slice at number, when it is stored
	number   int64
	fetched  bool // not everything was stored
	row      int  // how many slices ahead had to be fetched, one after the other
	noFetch  bool // the request wants what is stored and no more
	lost     int  // slices that were stored and could not be read
}

// sendSliced answers from a body kept in slices; true: look again.
func (x *exchange) sendSliced(fd *found, now int64, detail string) bool {
	defer fd.close()
	p := fd.resp
	a := x.conds.SelectParts(x.r.Method, p, p.Size())
	in := &pieces{x: x, fd: fd, manifest: p, number: -1, noFetch: x.conds.NoStore(x.r) || x.conds.OnlyIfCached(x.r)}
	defer in.close()
	defer x.readSlices(p.Salt())()
	first := a.Offset
	if a.Parts != nil {
		first = a.Parts.Spans[0].Offset
	}
	if a.Length > 0 && x.r.Method != http.MethodHead {
		err := in.seek(first / sliceBytes)
		if err == nil && !in.fetched && x.filled == message.FwdNone {
			err = in.checkFirstGap()
		}
		if err != nil {
			if errors.Is(err, errVoid) {
				return true
			}
			x.failFetch(err)
			return false
		}
	}
	o := message.Outcome{HasTTL: true, TTL: p.TTL(now), Detail: detail}
	switch {
	case x.filled != message.FwdNone:
		o.Fwd, o.Stored = x.filled, detail == ""
		if x.filledStatus != a.Status {
			o.FwdStatus = x.filledStatus
		}
	case in.fetched:
		o.Fwd, o.Stored = message.FwdPartial, true
	default:
		o.Hit, o.Tier = true, in.tier()
	}
	x.r.Outcome = o
	x.writeAnswer(p, &a, now, false)
	x.sendParts(&a, in.send)
	return false
}

// complete says whether all that an answer from fd needs is stored.
func (x *exchange) complete(fd *found, has func(key string) bool) bool {
	for number := range x.slicesOf(fd.resp) {
		if !has(sliceKey(fd.key, fd.resp, number)) {
			return false
		}
	}
	return true
}

// slicesOf yields the numbers of the slices that an answer from p needs.
func (x *exchange) slicesOf(p *policy.Response) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		if !p.Sliced() || x.r.Method == http.MethodHead {
			return
		}
		a := x.conds.SelectParts(x.r.Method, p, p.Size())
		wanted := []policy.Span{{Offset: a.Offset, Length: a.Length}}
		if a.Parts != nil {
			wanted = a.Parts.Spans
		}
		for _, s := range wanted {
			for number := s.Offset / sliceBytes; number*sliceBytes < s.Offset+s.Length; number++ {
				if !yield(number) {
					return
				}
			}
		}
	}
}

var errPurged = errors.New("cache: the response was purged while it was fetched")

func (in *pieces) tier() string {
	if in.stored != nil {
		return in.stored.Tier()
	}
	return ""
}

func (in *pieces) close() {
	if in.open != nil {
		in.open.leave()
		in.open = nil
	}
	if in.stored != nil {
		in.stored.Close()
		in.stored = nil
	}
}

// seek makes a slice ready to be read: from the store, or by a fetch that others
// may share.
func (in *pieces) seek(number int64) error {
	if in.number == number {
		return nil
	}
	in.close()
	in.number = number
	x, c := in.x, in.x.cache
	key := sliceKey(in.fd.key, in.manifest, number)
	var f *fill
	at := roleRetry
	for range attemptsMax {
		if in.stored = c.open(key); in.stored != nil {
			return nil
		}
		if in.noFetch {
			return errVoid // it was there a moment ago
		}
		in.fetched = true
		fd := found{primary: in.fd.primary, key: in.fd.key, order: in.fd.order}
		if f, in.open, at = c.join(x.r, fd, key, &slice{number: number, of: in.manifest, onward: x.onward}, true); at != roleRetry {
			break
		}
	}
	if f == nil {
		return errors.New("cache: too many fetches are under way")
	}
	x.tellWaiting()
	if err := f.await(x.hr.Context(), at == roleFetcher, x.early); err != nil {
		return err
	}
	x.r.Trace.Join(f.request.Trace)
	x.viaPeer = f.peer.answered.Load()
	switch {
	case f.verdict == verdictFailed:
		return f.err
	case f.sliceKey != key:
		return errVoid
	}
	return nil
}

// gapWait is how long the response header waits for checkFirstGap.
const gapWait = time.Second

// checkFirstGap fetches the first slice that the response needs and the store lacks. If the file
// has moved or changed, that shows before the header is sent, and not in the middle of the body.
func (in *pieces) checkFirstGap() error {
	x, c := in.x, in.x.cache
	for number := range x.slicesOf(in.manifest) {
		key := sliceKey(in.fd.key, in.manifest, number)
		if c.store.Has(c.store.Hasher().Key(key)) {
			continue
		}
		if in.noFetch || x.peer != nil && number/runSlices != in.number/runSlices { // that run has its own owner
			break
		}
		fd := found{primary: in.fd.primary, key: in.fd.key, order: in.fd.order}
		f, reader, _ := c.join(x.r, fd, key, &slice{number: number, of: in.manifest}, true)
		if f == nil {
			break
		}
		reader.leave()
		x.tellWaiting()
		select {
		case <-f.ready:
			if f.verdict != verdictFailed && f.sliceKey != key {
				return errVoid
			}
		case <-time.After(gapWait):
		}
		break
	}
	return nil
}

// ahead starts to fetch the slice after this one, so that a reader does not wait
// for the origin at every border.
func (in *pieces) ahead(end int64) {
	next := in.number + 1
	c := in.x.cache
	if next*sliceBytes >= end {
		return
	}
	key := sliceKey(in.fd.key, in.manifest, next)
	if c.filling(key) {
		return
	}
	if c.has(key) {
		in.row = 0
		return
	}
	in.row++
	fd := found{primary: in.fd.primary, key: in.fd.key, order: in.fd.order}
	if f, reader, _ := c.join(in.x.r, fd, key, &slice{number: next, of: in.manifest, onward: in.row > onwardAfter}, true); f != nil {
		reader.leave()
	}
}

// send writes body[off:off+n], slice by slice.
func (in *pieces) send(off, n int64) {
	for end := off + n; off < end; {
		if err := in.seek(off / sliceBytes); err != nil {
			panic(http.ErrAbortHandler) // the header has gone out: the client must see it
		}
		if in.fetched {
			in.ahead(end)
		}
		from := off % sliceBytes
		m := min(sliceBytes-from, end-off)
		switch {
		case in.stored == nil:
			in.open.advance(from - in.open.off)
			in.x.client.Copy(io.LimitReader(in.open.reader(in.x.hr.Context()), m))
		case in.stored.Bytes() != nil:
			in.x.client.Write(in.stored.Bytes()[from : from+m])
		default:
			m = in.sendStored(from, m)
		}
		off += m
	}
}

// sendStored sends a part of a stored slice and returns how much of it: what the
// disk has lost is forgotten, so that the next look fetches that slice alone.
func (in *pieces) sendStored(off, n int64) int64 {
	sent, err := in.x.client.TryCopy(io.NewSectionReader(in.stored, off, n))
	if err == nil {
		return n
	}
	c := in.x.cache
	c.stats.StoreErrors.Add(1)
	key := sliceKey(in.fd.key, in.manifest, in.number)
	if in.lost++; in.lost > attemptsMax || c.store.Remove(c.store.Hasher().Key(key)) != nil {
		panic(http.ErrAbortHandler)
	}
	in.close()
	in.number = -1
	return sent
}
