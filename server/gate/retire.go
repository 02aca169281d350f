package gate

import "edgecdn/message"

// Retire is a gentler Drain, for a restart: an HTTP/1.1 connection stays open until a response
// has told its client to close it, or until the server stops.
func (r *Connections) Retire() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.retired.Store(true)
	r.draining.Store(true)
	for s, protocol := range r.conns {
		if protocol == message.HTTP2 || protocol == message.HTTP3 {
			s.Drain()
		}
	}
}

// ClosesIdle reports whether idle HTTP/1.1 connections are to be closed.
func (r *Connections) ClosesIdle() bool { return r.Draining() && (!r.retired.Load() || r.Stopping()) }

// Outdate marks the time from which a retired process may serve no further request.
func (r *Connections) RefuseRequests() { r.refusing.Store(true) }

// Outdated reports whether Outdate was called.
func (r *Connections) RefusesRequests() bool { return r.refusing.Load() }
