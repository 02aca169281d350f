package pool

// blame.go tells an endpoint that fails from a URL that does. What happens before a
// connection stands is the endpoint's. What happens after may be the URL's: it counts
// once for each URL, and again only where another endpoint answers the same one well.

import "time"

// failingMax bounds the URLs that are remembered. Where more fail it is not the URLs.
const failingMax = 64

// failing knows the URLs at which endpoints have failed lately. It is guarded by its
// pool's lock.
type failing map[uint64]*failingURL

type failingURL struct {
	last time.Time // failure
	at   map[*endpoint]urlOutcome
}

// urlOutcome is what came of a URL at one endpoint since it began to fail anywhere.
type urlOutcome struct{ failed, well bool } // ever; the last time

// failed notes a failure and says whether it counts against the endpoint.
func (f failing) failed(now time.Time, span time.Duration, url uint64, e *endpoint) bool {
	u := f[url]
	if u == nil || now.Sub(u.last) > span {
		if u == nil && len(f) >= failingMax && !f.forget(now, span) {
			return true
		}
		u = &failingURL{at: map[*endpoint]urlOutcome{}}
		f[url] = u
	}
	u.last = now
	before := u.at[e].failed
	u.at[e] = urlOutcome{failed: true}
	if !before {
		return true
	}
	for _, o := range u.at {
		if !o.failed {
			return true
		}
	}
	return false
}

// answered notes a good answer.
func (f failing) answered(url uint64, e *endpoint) {
	if u := f[url]; u != nil {
		u.at[e] = urlOutcome{failed: u.at[e].failed, well: true}
	}
}

// fails says whether the URL failed at the endpoint when it was last asked for.
func (f failing) fails(now time.Time, span time.Duration, url uint64, e *endpoint) bool {
	u := f[url]
	return u != nil && now.Sub(u.last) <= span && u.at[e] == urlOutcome{failed: true}
}

// forget drops what is older than span, and says whether there was any.
func (f failing) forget(now time.Time, span time.Duration) bool {
	before := len(f)
	for url, u := range f {
		if now.Sub(u.last) > span {
			delete(f, url)
		}
	}
	return len(f) < before
}

// silence is the time in which an endpoint has answered nothing, whatever was asked.
type silence struct {
	since   time.Time // the first failure; zero while it answers
	url     uint64    // of that failure
	several bool      // other URLs have failed since, or there was no connection
}

func (s *silence) failed(now time.Time, url uint64, connected bool) {
	if s.since.IsZero() {
		*s = silence{since: now, url: url}
	}
	s.several = s.several || url != s.url || !connected
}

func (s *silence) lasts(now time.Time, span time.Duration) bool {
	return !s.since.IsZero() && now.Sub(s.since) >= span
}

// record tells the breaker of l's endpoint what came of the request. Called with mu held.
func (p *Pool) record(now time.Time, l *Lease, o Outcome) {
	e, cfg := l.e, &p.cfg.Breaker
	trial := l.trial || l.forced
	if !o.Failed || o.Answered {
		e.silence, e.lastResponse = silence{}, now
		if e.breaker.last || !o.Failed && e.breaker.state != breakerClosed && p.last(e) { // it answers, and nobody else does
			e.breaker = breaker{trials: e.breaker.trials}
		}
	}
	if !o.Failed {
		p.failing.answered(l.user.URL, e)
		e.breaker.observe(now, false, trial, cfg)
		return
	}
	if cfg.Off {
		return
	}
	if !o.Answered {
		e.silence.failed(now, l.user.URL, o.Connected)
	}
	silent := e.silence.lasts(now, cfg.Window)
	switch counts := !o.Connected || p.failing.failed(now, cfg.Window, l.user.URL, e); {
	case len(p.endpoints) == 1, o.Connected && p.last(e):
		if silent && e.breaker.state == breakerClosed {
			e.breaker.open(now, cfg)
			e.breaker.last, e.breaker.until = true, now // some requests go on, at once
		}
	case !o.Connected || silent && e.silence.several || counts && p.better(now, e):
		e.breaker.observe(now, true, trial, cfg)
	case counts:
		e.breaker.note(now, cfg)
	}
}

// better says whether there is another endpoint that does not fail: one that is taken out
// for what it answers must leave somebody who answers instead. Called with mu held.
func (p *Pool) better(now time.Time, than *endpoint) bool {
	for _, e := range p.endpoints {
		if e != than && e.up && e.breaker.state == breakerClosed && !e.breaker.failing(now, &p.cfg.Breaker) {
			return true
		}
	}
	return false
}

// last says whether no other endpoint is usable. Called with mu held.
func (p *Pool) last(than *endpoint) bool {
	for _, e := range p.endpoints {
		if e != than && e.up && e.breaker.state == breakerClosed {
			return false
		}
	}
	return true
}

// admits says whether an endpoint whose breaker is not closed may be asked for a URL, and
// whether that is one of its trials. Called with mu held.
func (p *Pool) admits(now time.Time, e *endpoint, url uint64) (ok, trial bool) {
	cfg := &p.cfg.Breaker
	if !e.breaker.last {
		return e.breaker.due(now, cfg), true
	}
	if !e.silence.several && url != e.silence.url {
		return true, false // one URL fails, and this is another
	}
	if e.silence.several && cfg.Trials > 1 && p.failing.fails(now, cfg.Window, url, e) {
		return e.breaker.trials < cfg.Trials-1, true // the last is for a URL that may be answered
	}
	return e.breaker.due(now, cfg), true
}
