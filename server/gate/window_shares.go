package gate

// window_shares.go counts the flow control windows that fill after a request's admission: those of uploads over HTTP/2
// and 3, and those of responses from HTTP/2 origins. A window cannot be taken back, so a transfer whose window outgrows
// a share is ended. It is always the transfer that grows, so nothing is ended to make room for another.

import (
	"cmp"
	"net/http"

	"edgecdn/internal/share"
)

// A client or an origin that counts for less than 1/smallHolderDivisor of the memory for requests has not caused a
// shortage. Its transfers are not ended because another has taken the rest.
const smallHolderDivisor = 8

// GrowWindow implements share.Memory.
func (g *Gate) GrowWindow(h share.Holder[string], bytes int) bool {
	s := &g.memoryShares
	grower := fromOutside(h)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests.Take(grower, windowCount(bytes))
	overrun := s.measured.Reserve * 3 / 2 // halfway from the end of the reserve to the closing of connections
	return g.decideGrowth(grower, s.freeForWindows, overrun)
}

// decideGrowth reports whether a transfer whose buffers have grown may continue, and counts it if not. free returns the
// memory that is left for a holder. Once that is below -overrun, any large origin's transfers end. The caller must hold g.memoryShares.mu.
func (g *Gate) decideGrowth(grower holder, free func(amounts) int, overrun int64) bool {
	s := &g.memoryShares
	allowed := s.allowsGrowth(g.Limits().checkedInMemoryAs(grower), free) && !s.isNearlyExhausted(grower.Group, free, overrun)
	if !allowed {
		g.stats.WindowsEnded.Add(1)
		if !s.isBystander(grower) {
			s.floor.ended++
		}
	}
	return allowed
}

// ReleaseWindow implements share.Memory.
func (g *Gate) ReleaseWindow(h share.Holder[string], bytes int) {
	s := &g.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests.Release(fromOutside(h), windowCount(bytes))
}

// windowCount returns what buffered bytes count for. Besides a quarter for garbage, it adds another quarter for what a
// burst takes unseen: the first step of each window, and the buffers of ended transfers until the next collection.
func windowCount(bytes int) int { return bytes + bytes/2 }

// freeForWindows omits what the memory cache would give back, because windows can fill faster than the cache shrinks.
// The caller must hold s.mu.
func (s *memoryShares) freeForWindows(counted amounts) int {
	_, free := s.weigh(counted)
	return free - int(s.measured.Reclaimable)
}

// allowsGrowth reports whether the windows of a client and its origin may grow. They may take half of what a share keeps
// free, so that requests get 503 well before any transfer is ended. The caller must hold s.mu.
func (s *memoryShares) allowsGrowth(h holder, free func(amounts) int) bool {
	counted := amountsOf(&s.requests, h)
	return s.holdsLittle(counted) || share.Allows((counted.client+counted.origin)/2, free(counted))
}

// holdsLittle reports whether a client and its origin keep their transfers however little is free. The caller must hold s.mu.
func (s *memoryShares) holdsLittle(counted amounts) bool {
	forRequests := s.heldByRequests() + s.freeBytes()
	return max(counted.client, counted.origin) < max(shareBytesMin, forRequests/smallHolderDivisor)
}

// isNearlyExhausted reports whether an origin has overrun the headroom, and so nears the closing of random
// connections. A node's only origin can get that far, and so can many small ones. The caller must hold s.mu.
func (s *memoryShares) isNearlyExhausted(origin group, free func(amounts) int, overrun int64) bool {
	counted := amountsOf(&s.requests, holder{Group: origin})
	return counted.origin >= shareBytesMin && free(counted) < -int(overrun)
}

// openUploadWindow prepares the count of a request that gets a handler.
func (x *Exchange) openUploadWindow() {
	x.UploadWindow = share.Window{
		Memory:    x.listener.Gate,
		Holder:    share.Holder[string]{Client: x.holder.Client, Group: x.holder.Group.origin},
		IsLasting: x.ContentLength < 0,
	}
}

// closeBuffers is called when the exchange ends.
func (x *Exchange) closeBuffers() {
	x.UploadWindow.Close()
	if x.leaveSocket() || x.UploadOutgrewShare {
		x.UploadOutgrewShare = false
		x.RefusalReason = share.ErrOverMemoryShare.Error()
		x.Status = cmp.Or(x.Status, http.StatusServiceUnavailable) // or the log would say that the client has left
	}
}
