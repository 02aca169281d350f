package peer

// An owner can be alive and still fail to reach an origin. This file decides whether the owner or
// the origin is at fault. A faulty owner is suspended for that origin until a background check
// succeeds, so that no client waits for the check.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"edgecdn/cache"
	"edgecdn/internal/ticket"
	"edgecdn/request/message"
)

const (
	// One failed fetch that took at least slowFailureThreshold suspends an owner. Faster failures
	// suspend it after failuresMax in a row.
	slowFailureThreshold = time.Second
	suspensionMax        = 10 * time.Minute
	// outageDuration is how long the origin counts as down after this node's own fetches have failed.
	// Meanwhile, owners are not suspended for failing.
	outageDuration              = 10 * time.Second
	recheckInterval             = time.Second
	recheckIntervalAfterFailure = 10 * time.Second // after a failed check
	checksMax                   = 16               // concurrent background checks
	// checkBytesMax is how much of a body a check reads.
	checkBytesMax = 1 << 20
)

// originHealth tracks the recent results of one node's fetches from one origin.
type originHealth struct {
	mu             sync.Mutex
	lastSuccessAt  time.Time
	lastFailureAt  time.Time
	failedURLs     []uint64 // distinct URLs since the last success, up to failuresMax
	suspendedUntil time.Time
	nextCheck      time.Time
}

// originHealthMap holds an *originHealth for each origin.
type originHealthMap struct{ sync.Map }

func (all *originHealthMap) forOrigin(origin string) *originHealth {
	r, ok := all.Load(origin)
	if !ok {
		r, _ = all.LoadOrStore(origin, new(originHealth))
	}
	return r.(*originHealth)
}

func (r *originHealth) recordSuccess() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastSuccessAt, r.failedURLs, r.suspendedUntil = time.Now(), nil, time.Time{}
}

// clearFailures discards the failures and lifts the suspension, because the origin was at fault.
func (r *originHealth) clearFailures() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failedURLs, r.suspendedUntil = nil, time.Time{}
}

func (r *originHealth) recordFailure(url uint64, slow bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastFailureAt = time.Now()
	if len(r.failedURLs) < failuresMax && !slices.Contains(r.failedURLs, url) {
		r.failedURLs = append(r.failedURLs, url)
	}
	if slow || len(r.failedURLs) == failuresMax {
		r.suspendedUntil, r.nextCheck = r.lastFailureAt.Add(suspensionMax), r.lastFailureAt.Add(recheckInterval)
	}
}

func (r *originHealth) succeededSince(start time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastSuccessAt.After(start)
}

func (r *originHealth) inOutage() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failedURLs) == failuresMax && time.Since(r.lastFailureAt) < outageDuration
}

func (r *originHealth) suspended() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Until(r.suspendedUntil) > 0
}

// startCheck reports whether a check is due. The caller must then call scheduleCheck.
func (r *originHealth) startCheck() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := !r.suspendedUntil.IsZero() && time.Since(r.nextCheck) >= 0
	if due {
		r.nextCheck = time.Now().Add(suspensionMax)
	}
	return due
}

func (r *originHealth) scheduleCheck(after time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nextCheck = time.Now().Add(after)
}

// originFailure is an RFC 9209 error type that an owner got after it had sent the request.
type originFailure string

func (e originFailure) Error() string {
	return "peer: the owner could not fetch from the origin: " + string(e)
}

// ProxyError returns the error type and the status for the client.
func (e originFailure) ProxyError() (string, int) {
	if e.timeout() {
		return string(e), http.StatusGatewayTimeout
	}
	return string(e), http.StatusBadGateway
}

func (e originFailure) timeout() bool { return strings.HasSuffix(string(e), "_timeout") }

var errTruncated = fmt.Errorf("%w, after the header", originFailure("http_response_incomplete"))

// overloadError is a refusal by the owner's queue for an origin with tickets. The client gets the same response
// as from this node's own queue.
type overloadError struct{}

func (overloadError) Error() string             { return "peer: " + ticket.ErrOverloaded.Error() }
func (overloadError) Unwrap() error             { return ticket.ErrOverloaded }
func (overloadError) RetryAfter() time.Duration { return time.Second }
func (overloadError) ProxyError() (string, int) {
	return "connection_limit_reached", http.StatusServiceUnavailable
}

// refusalError converts the reason in a 409 response to an error.
func refusalError(reason string) error {
	switch reason {
	case cache.RefusedTruncated:
		return errTruncated
	case "http_response_timeout", "connection_read_timeout", "connection_write_timeout", "connection_terminated",
		"http_response_incomplete", "http_response_header_section_size", "http_response_transfer_coding", "http_protocol_error":
		return originFailure(reason)
	}
	return refusalReason(reason)
}

// fetchFailed reports whether the owner's fetch failed, and whether the origin may have received it.
func fetchFailed(resp *cache.PeerResponse, err error) (failed, sent bool) {
	if reason, ok := errors.AsType[refusalReason](err); ok {
		family, _, _ := strings.Cut(string(reason), "_") // the prefix of an RFC 9209 error type
		return slices.Contains([]string{"connection", "destination", "dns", "tls"}, family), false
	}
	if _, sent = errors.AsType[originFailure](err); err == nil {
		sent = resp.IsStaleOrFallback() || resp.FreshFor == 0 && resp.Status >= http.StatusBadGateway && resp.Status <= http.StatusGatewayTimeout
	}
	return sent, sent
}

// recordOutcome records the result of an owner's fetch, and decides whether this node may retry at the
// origin.
func (p *Peers) recordOutcome(m *member, q *cache.PeerRequest, start time.Time, resp *cache.PeerResponse, err error) cache.Retry {
	origin, took := p.cfg.Load().Origins[q.Route.Origin], time.Since(start)
	own, owner := p.ownOriginHealth.forOrigin(q.Route.Origin), m.originHealth.forOrigin(q.Route.Origin)
	failed, sent := fetchFailed(resp, err)
	if !failed && err == nil {
		if !resp.Hit {
			owner.recordSuccess()
			p.othersOriginHealth.forOrigin(q.Route.Origin).recordSuccess()
		}
		return cache.RetryNever
	}
	if err == nil && wasThrottled(resp) {
		return cache.RetryNever
	}
	if sent && q.FollowsSuccess { // the origin may fail only guests, and would do so for every node
		return cache.RetryNever
	}
	outage := own.inOutage()
	suspect := failed && !outage && !owner.succeededSince(start)
	if suspect {
		owner.recordFailure(cache.OwnerHash(&q.Request), took >= slowFailureThreshold)
	}
	failure, _ := errors.AsType[originFailure](err)
	switch {
	case !sent:
		return cache.RetryAsUsual
	case outage || origin.NoRetries || errors.Is(err, errTruncated) || err == nil && hasRetryAfter(resp):
		return cache.RetryNever
	case (failure.timeout() || took >= origin.HeaderTimeout) && !(suspect && own.succeededSince(start)):
		return cache.RetryNever // the URL may be slow, and a second attempt would double the wait
	}
	return cache.RetryOnce
}

func hasRetryAfter(resp *cache.PeerResponse) bool {
	_, ok := message.Get(resp.Fields, "retry-after")
	return ok
}

// wasThrottled reports whether the owner sent a stale response because the origin answered 429.
func wasThrottled(resp *cache.PeerResponse) bool {
	statuses := message.Values(resp.Fields, "cache-status")
	return len(statuses) > 0 && strings.Contains(statuses[len(statuses)-1], "; fwd-status=429")
}

// Observe implements cache.Peers. If the origin fails for this node too, sharing continues:
// the owners' stored responses are then most valuable.
func (p *Peers) Observe(r *message.Request, failed bool) {
	own := p.ownOriginHealth.forOrigin(r.Route.Origin)
	if !failed {
		own.recordSuccess()
		return
	}
	if own.recordFailure(cache.OwnerHash(r), false); own.inOutage() {
		for _, m := range p.memberSnapshot.Load().members {
			m.originHealth.forOrigin(r.Route.Origin).clearFailures()
		}
	}
}

// FetchedSince reports whether another node has reached the origin for this one since t.
func (p *Peers) FetchedSince(origin string, t time.Time) bool {
	return p.othersOriginHealth.forOrigin(origin).succeededSince(t)
}

// ReachedSince reports whether this node has reached the origin itself since t. Another node may have chosen the name.
func (p *Peers) ReachedSince(origin string, t time.Time) bool {
	own, isKnown := p.ownOriginHealth.Load(origin)
	return isKnown && own.(*originHealth).succeededSince(t)
}

// Recheck implements cache.Peers.
func (p *Peers) Recheck(origin string, request func() *cache.PeerRequest) {
	for _, m := range p.memberSnapshot.Load().members {
		if owner := m.originHealth.forOrigin(origin); owner.startCheck() {
			p.checkInBackground(m, request(), func(failed bool) {
				if failed {
					owner.scheduleCheck(recheckIntervalAfterFailure)
				} else {
					owner.scheduleCheck(recheckInterval) // a hit does not show that the origin is reachable
				}
			})
		}
	}
}

// checkInBackground tests a node by repeating a request that had a storable response.
func (p *Peers) checkInBackground(m *member, template *cache.PeerRequest, done func(failed bool)) {
	if !p.checkSlots.TryAcquire(1) {
		done(false)
		return
	}
	q := &cache.PeerRequest{Request: *template.Clone(), Key: template.Key, Level: message.LevelShield}
	if v := p.memberSnapshot.Load(); slices.Contains(v.owners[v.self.Site], m) {
		q.Level = message.LevelSite
	}
	p.stats.Checks.Add(1)
	go func() {
		defer p.checkSlots.Release(1)
		// m.alive cancels the request, at the latest when Run ends.
		resp, _, err := p.Fetch(context.Background(), m.name, q, func(int, []message.Field) {}, func() {})
		if err == nil {
			_, _ = io.CopyN(io.Discard, resp.Message.Body, checkBytesMax) // timed by transfer.Read
			_ = resp.Message.Body.Close()
		}
		failed, _ := fetchFailed(resp, err)
		done(failed)
	}()
}

// Suspended returns the nodes that are not used as owners because they fail to reach an origin.
func (p *Peers) Suspended(origin string) (nodes []string) {
	for name, m := range p.memberSnapshot.Load().members {
		if m.originHealth.forOrigin(origin).suspended() {
			nodes = append(nodes, name)
		}
	}
	slices.Sort(nodes)
	return nodes
}
