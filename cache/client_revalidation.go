package cache

// client_revalidation.go handles two kinds of clients that ask for revalidation: polls and reloads.
//
// A poll with Authorization can get a 304 on a miss. A fill would drop its conditions and download the
// body, which can rarely be stored. So its request is passed, until a response shows that the URL is public.
// Otherwise a URL whose clients all have a validator would never be stored.
//
// A reload overrides a guessed TTL, as apt and browsers expect. Each key is revalidated at most once in
// reloadInterval, so that clients cannot flood the origin.

import (
	"time"

	"edgecdn/internal/reason"
	"edgecdn/origin/proxy"
)

// publicPollTime is how long polls fetch a URL for the store after a storable response. It must exceed their interval.
const publicPollTime = 24 * time.Hour

// isPrivatePoll reports whether the request asks for a 304, and its response is unlikely to be stored.
func (x *exchange) isPrivatePoll() bool {
	if !x.conds.Revalidates() {
		return false
	}
	return x.conds.NoStore(x.r) || (x.conds.Authorization && !x.cache.marks.hasPublicPolls(x.r))
}

// recordIfPublicPoll lets the next poll fetch for the store, if the response to a passed one could be stored.
func (x *exchange) recordIfPublicPoll(resp *proxy.Response) {
	if !x.conds.Authorization || !x.conds.Revalidates() {
		return
	}
	if resp.Verdict.Reason() == reason.None {
		x.cache.marks.recordPublicPoll(x.r)
	}
}

const reloadInterval = time.Second

// resolveReload resolves a stepReload into a fetch or a hit. Only the first request in each
// reloadInterval may go to the origin. Others join its fill if they can, and otherwise get the stored
// response.
func (x *exchange) resolveReload(key string, d decision) decision {
	x.reloadHandled = true
	switch first, running := x.cache.fills.claimReload(key); {
	case first:
		return decision{step: stepFetch, fwd: d.fwd, sharing: d.sharing}
	case running && !x.r.AcceptsEvents():
		return decision{step: stepFetch, fwd: d.fwd, sharing: joinOnly}
	}
	return decision{step: stepHit}
}
