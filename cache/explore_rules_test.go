//go:build !race

package cache

// The explorer's rules. The origin writes the time of a logical clock into each header and body, so a response
// shows when its parts were fetched. Purges and writes take their times from the same clock.

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing/synctest"
)

// A rule is named by what must not happen.
type rule string

const (
	servedPurged    rule = "content from before a hard purge or an answered write is served"
	servedAsFresh   rule = "a header from before a soft purge is served as fresh"
	replacedByOlder rule = "an earlier response replaces a later one"
	lostStaleCopy   rule = "the stored body is lost without a hard purge"
	lostFreshCopy   rule = "a response from after the purge is not kept"
	failedRequest   rule = "a request fails although the origin works"
	refusedInDemand rule = "a full disk refuses a new version, or a body that several requests share"
)

// owed has the earliest times that a request may get. They are fixed when it arrives.
type owed struct {
	content int // of any header or body
	fresh   int // of a header that is served as fresh; 0 before the purge
}

// A referee judges one schedule.
type referee struct {
	note func(line string) // adds to the history

	mu        sync.Mutex // guards the following against the goroutines of one step
	clock     int
	owed      owed
	refreshed bool // a GET after the purge has got a fresh response
	refused   bool // a client's response was not stored, as a first request
	broken    []rule
}

// tick returns a new time.
func (r *referee) tick() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clock++
	return r.clock
}

func (r *referee) owedNow() owed {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.owed
}

func (r *referee) recordPurge(soft bool) {
	now := r.tick()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.owed.fresh = now
	if !soft {
		r.owed.content = now
	}
}

// recordWrite records that a write has been answered. It then acts like a hard purge at the time when it began.
func (r *referee) recordWrite(began int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.owed.content = max(r.owed.content, began)
}

// forbid records that a rule is broken, if happened is true.
func (r *referee) forbid(broken rule, happened bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if happened && !slices.Contains(r.broken, broken) {
		r.broken = append(r.broken, broken)
		r.note("--> " + string(broken))
	}
}

// judgeResponse checks what a client got. isScripted says that its request chose the origin's status.
func (r *referee) judgeResponse(o owed, method string, got *recorder, isScripted bool) {
	r.forbid(failedRequest, !isScripted && (got.aborted || got.status >= 400))
	if got.status != http.StatusOK && got.status != http.StatusPartialContent {
		return
	}
	age, _ := strconv.Atoi(got.sentHeader.Get("Age"))
	fresh := r.judge(o, got.sentHeader.Get("Cache-Control"), decodedBody(got), age < exploredTTL)
	status := got.sentHeader.Get("Cache-Status")
	isFirst := strings.Contains(status, "first-request")
	r.forbid(refusedInDemand, isFirst && strings.Contains(status, "collapsed"))
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case isFirst:
		r.refused = true
	case fresh && o.fresh != 0 && method == http.MethodGet:
		r.refreshed = true
	}
}

// judge checks a header and a body, which may be empty, and reports whether they were served as fresh. young says
// that the cache has not declared them expired.
func (r *referee) judge(o owed, cacheControl, body string, young bool) (fresh bool) {
	fresh = young && strings.HasPrefix(cacheControl, freshDirectives)
	headerTime := timeOfHeader(cacheControl)
	bodyTime, hasBody := timeOfBody(body)
	r.forbid(servedPurged, headerTime < o.content || (hasBody && bodyTime < o.content))
	r.forbid(servedAsFresh, fresh && headerTime >= o.content && headerTime < o.fresh)
	return fresh
}

// judgeReplacement checks the times of a stored header before and after a write.
func (r *referee) judgeReplacement(before, after int) { r.forbid(replacedByOlder, after < before) }

// checkAftermath judges what a schedule has left in the cache, after the purge has left the table.
func (w *world) checkAftermath() {
	w.sweep()
	r := w.referee
	first, second := w.scenario.operations()
	mayBeGone := first.deletes || second.deletes
	mayBeStale := mayBeGone || first.refuses || second.refuses
	mustBeStored := w.scenario.state != "missing" && r.owedNow().content == 0 && !mayBeGone
	e := w.explain()
	r.forbid(lostStaleCopy, mustBeStored && e.Copy == nil)
	r.forbid(refusedInDemand, mustBeStored && r.refused)
	r.forbid(lostFreshCopy, r.refreshed && !mayBeStale && e.Action != ActionHit)
	w.send("GET", answerWith(503)) // an outage reveals a stale copy
	synctest.Wait()
	w.send("GET")
	synctest.Wait()
}
