package gate

import "edgecdn/request/message"

// DrainForRestart is a gentler Drain, for a restart: an HTTP/1.1 connection stays open until it has
// sent a response with Connection: close, or until the server stops.
func (r *Connections) DrainForRestart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.handedOver.Store(true)
	r.draining.Store(true)
	for s, protocol := range r.conns {
		if protocol == message.HTTP2 || protocol == message.HTTP3 {
			s.Drain()
		}
	}
}

// ShouldCloseIdle reports whether idle HTTP/1.1 connections must be closed.
func (r *Connections) ShouldCloseIdle() bool {
	return r.Draining() && (!r.handedOver.Load() || r.Stopping())
}

// RefuseRequests records that this retired process must not serve any further request.
func (r *Connections) RefuseRequests() { r.refusingRequests.Store(true) }

// RefusesRequests reports whether RefuseRequests was called.
func (r *Connections) RefusesRequests() bool { return r.refusingRequests.Load() }
