package cache

// requeue.go gives a follower another attempt if it has what its failed leader lacked: a ticket, or a stale response.

import (
	"errors"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/internal/ticket"
)

// failOrRequeue serves a request whose fill has failed, or reports true to repeat the lookup. found is the
// stored response that the request's lookup found, or nil.
func (x *exchange) failOrRequeue(f *fill, leader bool, found *policy.Response) bool {
	if !leader && !x.r.Requeued && errors.Is(f.err, ticket.ErrOverloaded) && x.cache.proxy.Ticket(x.r).Verify() != 0 {
		x.r.Requeued = true
		return true
	}
	if !leader && x.hasStaleThatFillLacked(f, found) {
		return true
	}
	x.failFetch(f.err)
	return false
}

// hasStaleThatFillLacked reports whether a response within stale-if-error was stored after f began and before the
// request joined it, and is still there.
func (x *exchange) hasStaleThatFillLacked(f *fill, found *policy.Response) bool {
	now := time.Now().UnixNano()
	usable := func(p *policy.Response) bool { return p != nil && p.UsableOnError(now) }
	if !usable(found) || usable(f.lookup.resp) {
		return false
	}
	current := x.cache.find(x.r)
	defer current.close()
	return usable(current.resp)
}

// outranks reports whether f should take the place of a fill that it would otherwise join. Requeued
// requests join only each other's fills, so they still share one fetch.
func (f *fill) outranks(other *fill) bool {
	return f.request.Requeued && !other.request.Requeued && !f.hasManifest
}
