package cache

// peer_fetch.go asks another node before the origin. peer_serve.go is the other side.
//
// Each request has a level, and a node only asks for higher ones. A request also never joins
// a fill that waits for its own level or a lower one. So requests cannot loop or wait in a
// cycle, even if nodes disagree about owners.

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/internal/trace"
	"edgecdn/message"
	"edgecdn/proxy"
)

// Hop is where a fetch goes next.
type Hop struct {
	Node  string // "" for the origin
	Level message.Level
	// Spread says that the site has other owners, so that large bodies are spread over them.
	Spread bool
}

// Peers connects a cache to those of other nodes.
type Peers interface {
	// Next chooses the hop for a request of a level by its OwnerHash. It does not block.
	Next(origin string, from message.Level, hash uint64) Hop
	// Fetch asks a node. If the node does not react in time, Fetch calls slow on another
	// goroutine and keeps waiting. An error with a ProxyError method is the origin's.
	Fetch(ctx context.Context, node string, q *PeerRequest, early func(int, []message.Field), slow func()) (*PeerResponse, error)
	// Invalidate tells the nodes that this one may ask. It does not block.
	Invalidate(Invalidation)
}

// PeerRequest is a client's request as one node passes it to another.
type PeerRequest struct {
	message.Request
	Level message.Level
	// Key is the asking node's ShareKey.
	Key string
	// Onward says that the slices after the requested one will be wanted too.
	Onward bool
}

// PeerHeader is the header of one node's answer to another.
type PeerHeader struct {
	Status   int
	Fields   []message.Field
	Hit      bool
	Trailers bool // trailers follow the body
	// Stream says that the body is a message stream, which may be silent.
	Stream bool
	// AffinityCookie is for the client of this request alone; see message.AffinityHeader.
	AffinityCookie string
	// NoStore is a reason not to store the response that its fields do not show.
	NoStore string
	// FreshFor is the freshness that is left on the answering node; 0 if it stores nothing.
	FreshFor time.Duration
}

// PeerResponse is another node's answer. Message has its body, length and trailers.
type PeerResponse struct {
	PeerHeader
	Message *http.Response
}

const (
	// runSlices consecutive slices of a body have the same owner.
	runSlices = sliceOver / sliceBytes
	// hotFetches is the fetch from which on a node keeps a copy that is too large for memory.
	hotFetches = 3

	detailPeer         = "peer"
	detailStaleIfError = "stale-if-error"
	detailUnframed     = "unframed"
)

var (
	errPeerUnusable = errors.New("cache: the other node's answer cannot be used")
	errPeerOrigin   = errors.New("cache: the origin failed for the node that was asked")
)

// sharing is the state of a cache that has peers.
type sharing struct {
	Peers
	recent recentChanges
	large  fetchCounts
}

// SetPeers makes the cache share with other nodes. Call it before any request is served.
func (c *Cache) SetPeers(p Peers) {
	c.peers = &sharing{Peers: p}
	c.peers.recent.epoch = time.Now()
}

// peerFill is the part of a fill that concerns other nodes.
type peerFill struct {
	hop      Hop         // never changes
	answered atomic.Bool // the response is from hop.Node
	noStore  string      // of that response
	sliced   bool        // the fill writes a manifest
}

// OwnerHash is what the owner of r's response is chosen by. All variants have the same.
func OwnerHash(r *message.Request) uint64 { return xxh3.Hash(cachekey.AppendURL(nil, r)) }

// ShareKey must be equal on two nodes for one to answer the other: it is the cache key, which
// has the hash of the rules that held, and the target that the origin is asked for.
func ShareKey(r *message.Request) string {
	return string(cachekey.Append(nil, r)) + "\n" + r.Route.Target(string(cachekey.AppendTarget(nil, r)))
}

// Shareable says whether a request may go to another node, or be answered for one.
func (c *Cache) Shareable(r *message.Request) bool {
	rt := r.Route
	if c.peers == nil || rt.NoShare || rt.Bypass || rt.Origin == "" || c.proxy.IsLocal(rt.Origin) || rt.Version() != "" {
		return false
	}
	conds := policy.ParseConditions(r.Fields)
	return !conds.Authorization && !conds.NoStore(r) && !r.AcceptsEvents() && r.GraphQL == nil && !hasGraphQLCookie(r)
}

// nextHop chooses where a fill for r, or for a part of its body, goes.
func (c *Cache) nextHop(r *message.Request, part *slice) Hop {
	if !c.Shareable(r) {
		return Hop{}
	}
	hash := OwnerHash(r)
	if part != nil {
		hash += uint64(part.number / runSlices)
	}
	return c.peers.Next(r.Route.Origin, r.PeerLevel, hash)
}

// mayWaitFor says whether r may join f, which may be nil. If f waits for a node at r's level,
// that may be the node that r comes from.
func mayWaitFor(r *message.Request, f *fill) bool {
	return f == nil || f.peer.hop.Node == "" || f.peer.hop.Level > r.PeerLevel
}

// forward asks for all or a part, with our own conditions if any. It asks the fill's hop
// first, and the origin if that fails. If the hop is slow it asks both; the first header wins.
func (f *fill) forward(ctx context.Context, part *slice, validators []message.Field) (*proxy.Response, error) {
	f.peer.answered.Store(false)
	f.peer.noStore = ""
	if f.peer.hop.Node == "" || f.cache.peers.recent.has(f.named.URL, time.Now()) {
		return f.askOrigin(ctx, part, validators)
	}
	peerCtx, stopPeer := context.WithCancel(ctx)
	originCtx, stopOrigin := context.WithCancelCause(ctx)
	var decided atomic.Bool
	askOrigin := sync.OnceValues(func() (*proxy.Response, error) {
		if decided.Load() {
			return nil, proxy.ErrSuperseded
		}
		resp, err := f.askOrigin(originCtx, part, validators)
		if !failingFetch(resp, err) && !decided.Swap(true) {
			stopPeer()
		}
		return resp, err
	})
	cancelOrigin := func() {
		stopOrigin(proxy.ErrSuperseded)
		if late, err := askOrigin(); err == nil {
			_ = late.Body.Close()
		}
	}
	resp, noStore, err := f.askPeer(peerCtx, part, validators, func() { _, _ = askOrigin() })
	if final := err == nil || errors.Is(err, errPeerOrigin) || proxy.ErrorType(err) != ""; !final || decided.Swap(true) {
		if err == nil {
			_ = resp.Body.Close()
		}
		return askOrigin()
	}
	cancelOrigin()
	f.origin = f.request.Route.Origin
	if err == nil {
		f.peer.answered.Store(true)
		f.peer.noStore = noStore
		f.makeResumable(ctx, resp)
	}
	return resp, err
}

// askPeer asks the fill's hop and checks its answer.
func (f *fill) askPeer(ctx context.Context, part *slice, validators []message.Field, slow func()) (resp *proxy.Response, noStore string, err error) {
	c, r, node, sent := f.cache, f.request, f.peer.hop.Node, time.Now()
	answer, err := c.peers.Fetch(ctx, node, f.peerRequest(part, validators), f.addEarly, slow)
	try := trace.Try{Endpoint: "node " + node, Took: time.Since(sent)}
	if err != nil {
		if try.Error = proxy.ErrorType(err); try.Error == "" {
			try.Error = "destination_unavailable"
		}
		if ctx.Err() == nil {
			r.Trace.AddTry(try)
		}
		return nil, "", err
	}
	try.Status, try.PeerHit = answer.Status, answer.Hit
	r.Trace.AddTry(try)
	r.Trace.AddFetch(r.Route.Origin, try.Took, "")
	// Age already includes the time that the other node waited for the origin.
	resp = new(c.proxy.Receive(r, answer.Message, answer.Fields, time.Now()))
	resp.FreshFor = answer.FreshFor
	if err := f.checkPeerAnswer(resp, part, answer.NoStore, sent); err != nil {
		_ = resp.Body.Close()
		return nil, "", err
	}
	return resp, answer.NoStore, nil
}

// peerRequest is the client's request with the fill's conditions instead of the client's.
// Slices are requested one at a time.
func (f *fill) peerRequest(part *slice, validators []message.Field) *PeerRequest {
	q := &PeerRequest{Request: *f.request, Level: f.peer.hop.Level, Key: ShareKey(f.request)}
	fields := slices.DeleteFunc(slices.Clone(q.Fields), func(f message.Field) bool { return message.IsHopByHop(f.Name) || message.IsConditional(f.Name) })
	fields = append(append(fields, validators...), f.cache.proxy.LoopField())
	if part != nil {
		one := *part
		one.toEnd, q.Onward = false, part.onward
		fields = append(fields, policy.RangeField(one.span()))
		if part.of != nil {
			fields = append(fields, message.Field{"if-match", part.of.ETag()})
		}
	}
	q.Fields = fields
	return q
}

// checkPeerAnswer says why another node's answer is not used.
func (f *fill) checkPeerAnswer(resp *proxy.Response, part *slice, noStore string, sent time.Time) error {
	partial := resp.Code == http.StatusPartialContent
	if part != nil && part.of != nil { // the entity-tag proves the bytes, stale or not
		if tag, _ := message.Get(resp.Fields, "etag"); !partial || tag != part.of.ETag() {
			return errPeerUnusable
		}
		return nil
	}
	if noStore == detailStaleIfError || noStore == proxy.DetailFallback {
		if p := f.prior(); p != nil && p.UsableOnError(time.Now().UnixNano()) {
			return errPeerOrigin
		}
	}
	if noStore != "" && (partial || resp.Code == http.StatusNotModified) || partial && !resp.HasStrongETag() ||
		f.cache.inChangedGroup(f.request, resp.Fields, sent) {
		return errPeerUnusable
	}
	return nil
}

// relayFromPeer passes on a response that the other node marked as not to be stored.
func (f *fill) relayFromPeer(resp *proxy.Response) {
	f.slice = nil
	if f.peer.noStore != detailStaleIfError {
		f.passOn(resp, f.peer.noStore)
		return
	}
	f.cache.stats.StaleOnError.Add(1)
	f.detail = detailStaleIfError
	f.fillStore(resp) // for all who wait; createBody stores nothing of it
}

// borrowed says whether p is a copy of what another node of the site keeps. Manifests and their
// markers are not: they also lead to the slices that this node owns.
func (f *fill) borrowed(p *policy.Response) bool {
	leadsToSlices := p.Sliced() || f.peer.sliced && p.VaryBy() != nil
	return f.peer.answered.Load() && f.peer.hop.Level == message.LevelSite && !leadsToSlices
}

// createBody opens the store's writer for a whole body. What came from another node and is not
// kept here has no writer and is only streamed, so that the next request asks that node again.
func (f *fill) createBody(key store.Key, meta *store.Meta) (store.Writer, error) {
	c := f.cache
	if !f.peer.answered.Load() {
		return c.store.Create(key, *meta)
	}
	f.mu.Lock()
	collapsed := len(f.readers) > 1 // streaming would tie them all to the slowest
	f.mu.Unlock()
	if meta.Length > store.BodyMax && meta.MemoryOnly {
		meta.MemoryOnly = c.peers.large.add(key.Hash.Lo) < hotFetches && !collapsed && f.found.resp == nil
	}
	if f.peer.noStore == "" {
		growing := *meta // a body of unknown length may outgrow memory
		growing.MemoryOnly = meta.MemoryOnly && !collapsed
		if writer, err := c.store.Create(key, growing); err == nil || collapsed {
			return writer, err
		}
	}
	f.spill()
	return nil, nil
}

// fetchLimit is the offset up to which one response may supply slices: another node's supplies
// one slice, the origin's the rest of the run that this node owns.
func (f *fill) fetchLimit() int64 {
	switch {
	case f.peer.answered.Load():
		return (f.slice.number + 1) * sliceBytes
	case f.peer.hop.Spread:
		return (f.slice.number/runSlices + 1) * runSlices * sliceBytes
	}
	return f.slice.of.Size()
}

// fetchCounts counts fetches by key, up to hotFetches. Keys that share a slot reset each other.
type fetchCounts [1 << 12]atomic.Uint64

func (t *fetchCounts) add(hash uint64) uint64 {
	const countBits = 1<<2 - 1
	slot, count := &t[hash%uint64(len(t))], uint64(1)
	if old := slot.Load(); old&^countBits == hash&^countBits {
		count = min(old&countBits+1, hotFetches)
	}
	slot.Store(hash&^countBits | count)
	return count
}
