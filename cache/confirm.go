package cache

// confirm.go asks the origin whether a refusal concerns the resource or only the client; see withdraw.go.
//
// An origin refuses a crawler cheaply, but renders a page for each confirmation. So the refusals of one kind (host,
// User-Agent and status) wait for one confirmation. If it succeeds, that kind is ignored for a while. If it is refused
// too, as when a whole album has become private, the others are all sent.

import (
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/internal/reason"
	"edgecdn/message"
)

const (
	// confirmationInterval is the shortest time between two confirmations for a URL.
	confirmationInterval = time.Second
	// confirmationPause is how long a kind of refusal is ignored after it has proved to concern only the client.
	confirmationPause = 10 * time.Second
	// confirmationWaitMax and confirmationQueueMax limit a confirmationQueue. Each of its members holds a fill.
	confirmationWaitMax  = time.Minute
	confirmationQueueMax = 1024
	// confirmationAgent is the User-Agent of a confirmation. Firewalls refuse requests without one.
	confirmationAgent = "edge-revalidation"
	// confirmationClient is nobody's address (RFC 5737). Without one, some origins fail and others trust the request.
	confirmationClient = "192.0.2.1:1"
)

// A confirmationQueue holds refusals of one kind. They take turns until a confirmation is refused.
type confirmationQueue struct {
	kind     uint64
	members  int           // guarded by Cache.mu
	turn     chan struct{} // full during a member's turn
	released chan struct{} // closed when the queue leaves Cache.confirmationQueues
}

// confirm asks the origin about p, which f's response has contradicted, and withdraws it if the origin does so again.
func (f *fill) confirm(p *policy.Response) {
	c, r := f.cache, f.confirmationRequest()
	agent, _ := f.request.Field("user-agent")
	kind := xxh3.HashStringSeed(r.Host+"\n"+agent, uint64(f.fwdStatus))
	queue := c.joinConfirmationQueue(f.purgeNames.URL, kind)
	if queue == nil {
		c.stats.ConfirmationsSkipped.Add(1)
		return
	}
	refused := false
	select {
	case queue.turn <- struct{}{}:
		refused = f.sendConfirmation(r, p, kind)
		<-queue.turn
	case <-queue.released:
		f.sendConfirmation(r, p, kind)
	case <-time.After(confirmationWaitMax):
		c.stats.ConfirmationsSkipped.Add(1)
	case <-c.backgroundCtx.Done():
	}
	c.leaveConfirmationQueue(queue, refused)
}

// sendConfirmation sends r, unless that has become unnecessary, and reports whether the origin refused it.
func (f *fill) sendConfirmation(r *message.Request, p *policy.Response, kind uint64) (refused bool) {
	c := f.cache
	end := c.beginConfirmation(f.purgeNames.URL, kind)
	if end == nil {
		c.stats.ConfirmationsSkipped.Add(1)
		return false
	}
	defer end()
	c.stats.Background.Add(1)
	began := c.stamp()
	resp, _, err := c.proxy.FetchShared(c.backgroundCtx, r, p.Validators(), nil)
	if err != nil {
		return false
	}
	_ = resp.Body.Close()
	why := c.unstorableReason(r, resp)
	refused = contradictsStored(r, resp, why) && (why != reason.None || resp.Code != p.Status())
	if refused || (resp.Code == http.StatusNotModified && p.Updated(r, resp.Received, f.lookup.varyMarker) == nil) {
		f.withdrawEverywhere(began)
		return true
	}
	if resp.Code < http.StatusBadRequest || resp.Code == p.Status() {
		c.pauseConfirmations(kind)
	}
	return false
}

// joinConfirmationQueue returns nil if no confirmation is due, or if the queue is full.
func (c *Cache) joinConfirmationQueue(url, kind uint64) *confirmationQueue {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isConfirmationDue(url, kind) {
		return nil
	}
	queue := c.confirmationQueues[kind]
	if queue == nil {
		queue = &confirmationQueue{kind: kind, turn: make(chan struct{}, 1), released: make(chan struct{})}
		c.confirmationQueues[kind] = queue
	}
	if queue.members == confirmationQueueMax {
		return nil
	}
	queue.members++
	return queue
}

// leaveConfirmationQueue removes a member. If its confirmation was refused, the others stop waiting.
func (c *Cache) leaveConfirmationQueue(queue *confirmationQueue, refused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	queue.members--
	if (refused || queue.members == 0) && c.confirmationQueues[queue.kind] == queue {
		delete(c.confirmationQueues, queue.kind)
		close(queue.released)
	}
}

// isConfirmationDue reports false if the URL has a confirmation in flight, or has had one within
// confirmationInterval, or if the kind of refusal is paused. The caller holds mu.
func (c *Cache) isConfirmationDue(url, kind uint64) bool {
	now := time.Now()
	return !c.recentConfirmations.has(url, now) && !c.recentConfirmations.has(kind, now)
}

// beginConfirmation returns nil if no confirmation is due. Otherwise the caller sends one, and then calls end.
func (c *Cache) beginConfirmation(url, kind uint64) (end func()) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isConfirmationDue(url, kind) {
		return nil
	}
	c.recentConfirmations.set(url, now.Add(inFlightTimeMax), reason.None)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.recentConfirmations.set(url, now.Add(confirmationInterval), reason.None)
	}
}

func (c *Cache) pauseConfirmations(kind uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recentConfirmations.set(kind, time.Now().Add(confirmationPause), reason.None)
}

// confirmationRequest derives a request from f's that does not identify the client. If the stored response is
// selected by the client's credentials, nobody else can ask for it, so that one is withdrawn at once.
func (f *fill) confirmationRequest() *message.Request {
	rt, marker := f.request.Route, f.lookup.varyMarker
	kept := []string{"content-type"} // for GraphQL
	if marker != nil {
		kept = slices.DeleteFunc(append(kept, marker.VaryBy()...), func(name string) bool { return name == "authorization" })
	}
	r := guestRequest(f.request, kept)
	key := cachekey.Append(nil, r)
	if marker != nil {
		key = appendVariant(key, r, marker)
	}
	if string(key) != f.lookup.key {
		f.cache.withdraw(f.lookup.primaryKey, f.lookup.key, f.began)
	}
	if !slices.Contains(rt.Key.Headers, "referer") {
		r.Fields = message.Drop(r.Fields, "referer")
	}
	if !slices.Contains(rt.Key.Headers, "user-agent") {
		r.Fields = message.Set(r.Fields, "user-agent", confirmationAgent)
	}
	if !rt.KeyCountry { // otherwise the origin may choose the response by the address
		r.Client = netip.MustParseAddrPort(confirmationClient)
	}
	r.Conn, r.PeerLevel, r.Background = 0, message.LevelClient, true
	return r
}
