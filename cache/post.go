package cache

// post.go keeps the answer to a POST that stands for a later GET (RFC 9110 9.3.3).

import (
	"io"
	"net/http"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/internal/target"
	"edgecdn/message"
)

// beginPost makes a POST whose answer may be kept one of the fetches under way,
// before it is sent; nil where it may not. The caller forgets it.
func (x *exchange) beginPost() *fill {
	c, r := x.cache, x.r
	if r.Method != http.MethodPost || r.Route.Bypass || r.Route.GraphQL || !cachekey.Possible(r) || cachekey.OmitsInput(r) {
		return nil
	}
	f := c.newFill(r, x.order)
	f.found.primary = string(cachekey.Append(nil, r))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begin(f)
	return f
}

// keepPost begins to store the answer to a POST under the key of a GET; nil where
// it may not be. The caller copies the body through keeping and calls end.
func (f *fill) keepPost(resp *http.Response, got *policy.Received) *keeping {
	c, r := f.cache, f.request
	if !representsTarget(c, r, got) {
		return nil
	}
	_, few := policy.Groups(got.Fields, r.Route.Groups)
	ok, _ := policy.Storable(f.request, got, resp.ContentLength)
	if !ok || !few || resp.ContentLength < 0 || len(resp.Trailer) > 0 || c.proxy.IsUnframed(resp) {
		return nil
	}
	fd := c.find(r)
	fd.close()
	f.found.key, f.found.resp, f.found.marker = fd.key, fd.resp, fd.marker // not primary, which others read
	p := got.Response(r.Route)
	meta := f.meta(p, resp.ContentLength)
	writer, err := c.store.Create(c.store.Hasher().Key(f.chooseKey(p)), meta)
	if err != nil {
		c.stats.StoreErrors.Add(1)
		return nil
	}
	return &keeping{fill: f, response: p, meta: meta, body: resp.Body, writer: writer}
}

// representsTarget says whether the answer to a POST is what a GET of its target
// would have: it says so itself, and for how long (RFC 9110 9.3.3).
func representsTarget(c *Cache, r *message.Request, got *policy.Received) bool {
	if got.Code != http.StatusOK || !got.ExplicitlyFresh() {
		return false
	}
	location, _ := message.Get(got.Fields, "content-location")
	same := c.sameOrigin(r, location)
	return same != nil && target.Canonical(same.Target) == target.Canonical(r.Target)
}

// keeping is a body that is stored while it passes.
type keeping struct {
	*fill
	response *policy.Response
	meta     store.Meta
	body     io.Reader
	writer   store.Writer
	err      error // of the store; the body goes on
	whole    bool
}

func (k *keeping) Read(p []byte) (int, error) {
	n, err := k.body.Read(p)
	if n > 0 && k.err == nil {
		_, k.err = k.writer.Write(p[:n])
	}
	k.whole = k.whole || err == io.EOF
	return n, err
}

// end makes what was stored visible, if it is whole and still holds.
func (k *keeping) end() {
	defer k.writer.Abort()
	c := k.cache
	lock := c.target(k.found.primary)
	lock.Lock()
	defer lock.Unlock()
	if !k.whole || k.outdated(&k.meta) {
		return
	}
	if k.err == nil {
		var stored *store.Stored
		if stored, k.err = k.writer.Commit(k.meta); k.err == nil {
			stored.Close()
			c.stats.Stored.Add(1)
			return
		}
	}
	c.stats.StoreErrors.Add(1)
}
