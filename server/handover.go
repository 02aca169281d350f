package server

// handover.go passes the server's listeners to the new process during a restart.

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"edgecdn/internal/listen"
	"edgecdn/request/access"
	"edgecdn/request/route"
)

const (
	socketOwner = "server"
	// handoverGrace is the time for handshakes to finish, and for busy HTTP/1.1 connections to
	// get a response with Connection: close. Closing them at once would race with their next request.
	handoverGrace = 2 * time.Second
	handoverPoll  = 50 * time.Millisecond
	// LastRequestWindow is how long requests can still arrive once the drain after a handover has begun:
	// handoverGrace, the engines' wait for a connection's first request, and the round trip of a GOAWAY.
	LastRequestWindow = handoverGrace + 6*time.Second
	// refusalSafetyMargin is how long before the end of LastRequestWindow this process starts refusing
	// requests, because the new process starts its clock first.
	refusalSafetyMargin = 500 * time.Millisecond
)

func unixKey(path string) listen.Key {
	return listen.Key{Owner: socketOwner, Network: "unix", Address: path}
}

func activationKey(name string) listen.Key {
	return listen.Key{Owner: socketOwner, Network: "fd", Address: name}
}

func activationUDPKey(name string) listen.Key {
	return listen.Key{Owner: socketOwner, Network: "fd-udp", Address: name}
}

// addressOwner returns the listen.Key owner for an address. Addresses with port 0 are distinguished by
// their configuration key.
func addressOwner(key, address string) string {
	if listen.Parse(address).Port() == 0 {
		return socketOwner + "." + key
	}
	return socketOwner
}

// HandOver leaves new connections to another process that has the same sockets, and makes clients
// reconnect. Call it while Run is running. Run then drains without drain_delay and Hooks.Draining.
// Until drainExtension is done, requests in flight get limits.restart_timeout instead of
// limits.drain_timeout.
func (s *Server) HandOver(drainExtension context.Context) {
	s.drainExtension = drainExtension
	s.handedOver.Store(true)
	for _, e := range s.engines {
		e.handOver()
	}
	s.gate.Connections.DrainForRestart()
}

func (s *Server) refuseRequests() {
	s.gate.Connections.RefuseRequests()
	s.log.Info("restart: further requests are refused by this process", "requests", s.gate.Inflight())
}

// refuseLateRequests wraps gate.Hooks.Access to refuse requests that arrive too long after a handover.
// A client can delay a request beyond LastRequestWindow with a slow header, and by then a reload may
// have revoked its access.
func (s *Server) refuseLateRequests(check accessCheck) accessCheck {
	if check == nil {
		return nil // gate.New reports it
	}
	return func(r *route.Route, method string, client netip.Addr) access.Verdict {
		if s.gate.Connections.RefusesRequests() {
			return access.Verdict{Action: access.Deny, Status: http.StatusServiceUnavailable, RetryAfter: time.Second,
				Reason: "the node has restarted: send the request again on a new connection"}
		}
		return check(r, method, client)
	}
}

type accessCheck = func(*route.Route, string, netip.Addr) access.Verdict

// awaitReconnects waits until no connection is left, for at most handoverGrace.
func (s *Server) awaitReconnects() {
	for end := time.Now().Add(handoverGrace); time.Now().Before(end); {
		<-time.After(handoverPoll)
		if s.gate.Connections.OpenCount() == 0 {
			return
		}
	}
}

func (e *tcpEngine) handOver() {
	if ln, ok := e.socket.(interface{ SetUnlinkOnClose(bool) }); ok {
		ln.SetUnlinkOnClose(false)
	}
	_ = e.socket.Close() // it stays open in the other process
}

func (e *quicEngine) handOver() { e.socket.handOver() }
