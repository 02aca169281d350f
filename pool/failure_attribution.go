package pool

// blame.go tells an endpoint that fails from a URL that does. What happens before a
// connection stands is the endpoint's. What happens after may be the URL's: it counts
// once for each URL, and again only where another endpoint answers the same one well.

import "time"

// failingMax bounds the URLs that are remembered. Where more fail it is not the URLs.
const failingURLsMax = 64

// failing knows the URLs at which endpoints have failed lately. It is guarded by its
// pool's lock.
type failingURLs map[uint64]*failingURL

type failingURL struct {
	lastFailure time.Time // failure
	outcomes    map[*endpoint]urlOutcome
}

// urlOutcome is what came of a URL at one endpoint since it began to fail anywhere.
type urlOutcome struct{ failed, lastOK bool } // ever; the last time

// failed notes a failure and says whether it counts against the endpoint.
func (f failingURLs) recordFailure(now time.Time, span time.Duration, url uint64, e *endpoint) bool {
	u := f[url]
	if u == nil || now.Sub(u.lastFailure) > span {
		if u == nil && len(f) >= failingURLsMax && !f.prune(now, span) {
			return true
		}
		u = &failingURL{outcomes: map[*endpoint]urlOutcome{}}
		f[url] = u
	}
	u.lastFailure = now
	before := u.outcomes[e].failed
	u.outcomes[e] = urlOutcome{failed: true}
	if !before {
		return true
	}
	for _, o := range u.outcomes {
		if !o.failed {
			return true
		}
	}
	return false
}

// answered notes a good answer.
func (f failingURLs) recordSuccess(url uint64, e *endpoint) {
	if u := f[url]; u != nil {
		u.outcomes[e] = urlOutcome{failed: u.outcomes[e].failed, lastOK: true}
	}
}

// fails says whether the URL failed at the endpoint when it was last asked for.
func (f failingURLs) isFailing(now time.Time, span time.Duration, url uint64, e *endpoint) bool {
	u := f[url]
	return u != nil && now.Sub(u.lastFailure) <= span && u.outcomes[e] == urlOutcome{failed: true}
}

// forget drops what is older than span, and says whether there was any.
func (f failingURLs) prune(now time.Time, span time.Duration) bool {
	before := len(f)
	for url, u := range f {
		if now.Sub(u.lastFailure) > span {
			delete(f, url)
		}
	}
	return len(f) < before
}

// silence is the time in which an endpoint has answered nothing, whatever was asked.
type silence struct {
	since        time.Time // the first failure; zero while it answers
	url          uint64    // of that failure
	endpointWide bool      // other URLs have failed since, or there was no connection
}

func (s *silence) recordFailure(now time.Time, url uint64, connected bool) {
	if s.since.IsZero() {
		*s = silence{since: now, url: url}
	}
	s.endpointWide = s.endpointWide || url != s.url || !connected
}

func (s *silence) hasLasted(now time.Time, span time.Duration) bool {
	return !s.since.IsZero() && now.Sub(s.since) >= span
}

// record tells the breaker of l's endpoint what came of the request. Called with mu held.
func (p *Pool) record(now time.Time, l *Lease, o Outcome) {
	e, cfg := l.e, &p.cfg.Breaker
	trial := l.trial || l.forced
	if !o.Failed || o.Answered {
		e.silence, e.lastResponse = silence{}, now
		if e.breaker.wasLastUsable || !o.Failed && e.breaker.state != breakerClosed && p.isLastUsable(e) { // it answers, and nobody else does
			e.breaker = breaker{trials: e.breaker.trials}
		}
	}
	if !o.Failed {
		p.failingURLs.recordSuccess(l.user.URL, e)
		e.breaker.observe(now, false, trial, cfg)
		return
	}
	if cfg.Off {
		return
	}
	if !o.Answered {
		e.silence.recordFailure(now, l.user.URL, o.Connected)
	}
	silent := e.silence.hasLasted(now, cfg.Window)
	switch counts := !o.Connected || p.failingURLs.recordFailure(now, cfg.Window, l.user.URL, e); {
	case len(p.endpoints) == 1, o.Connected && p.isLastUsable(e):
		if silent && e.breaker.state == breakerClosed {
			e.breaker.open(now, cfg)
			e.breaker.wasLastUsable, e.breaker.until = true, now // some requests go on, at once
		}
	case !o.Connected || silent && e.silence.endpointWide || counts && p.hasHealthyAlternative(now, e):
		e.breaker.observe(now, true, trial, cfg)
	case counts:
		e.breaker.countFailure(now, cfg)
	}
}

// better says whether there is another endpoint that does not fail: one that is taken out
// for what it answers must leave somebody who answers instead. Called with mu held.
func (p *Pool) hasHealthyAlternative(now time.Time, self *endpoint) bool {
	for _, e := range p.endpoints {
		if e != self && e.up && e.breaker.state == breakerClosed && !e.breaker.failing(now, &p.cfg.Breaker) {
			return true
		}
	}
	return false
}

// last says whether no other endpoint is usable. Called with mu held.
func (p *Pool) isLastUsable(self *endpoint) bool {
	for _, e := range p.endpoints {
		if e != self && e.up && e.breaker.state == breakerClosed {
			return false
		}
	}
	return true
}

// admits says whether an endpoint whose breaker is not closed may be asked for a URL, and
// whether that is one of its trials. Called with mu held.
func (p *Pool) admits(now time.Time, e *endpoint, url uint64) (ok, trial bool) {
	cfg := &p.cfg.Breaker
	if !e.breaker.wasLastUsable {
		return e.breaker.trialDue(now, cfg), true
	}
	if !e.silence.endpointWide && url != e.silence.url {
		return true, false // one URL fails, and this is another
	}
	if e.silence.endpointWide && cfg.Trials > 1 && p.failingURLs.isFailing(now, cfg.Window, url, e) {
		return e.breaker.trials < cfg.Trials-1, true // the last is for a URL that may be answered
	}
	return e.breaker.trialDue(now, cfg), true
}
