package cluster

// The serving side of calls between nodes; see client.go.

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"sync"
	"time"
)

// serverIdleTimeout is longer than the idle timeout of the clients of all releases.
const serverIdleTimeout = 3 * time.Minute

// Server serves the calls of one Protocol.
type Server struct {
	protocol Protocol
	listener net.Listener
	log      *slog.Logger
}

// NewServer registers a protocol. Calls wait until Serve runs.
func NewServer(network Network, p Protocol, log *slog.Logger) *Server {
	return &Server{protocol: p, listener: network.Listen(p.Name), log: log}
}

// Serve passes calls to handler until ctx ends. Then it cancels the calls in flight and
// returns when their handlers have returned.
func (s *Server) Serve(ctx context.Context, handler http.Handler) {
	var conns sync.WaitGroup
	server := &http.Server{
		Handler:     http.MaxBytesHandler(handler, cmp.Or(s.protocol.RequestBytesMax, jsonBytesMax)),
		ReadTimeout: serverIdleTimeout, IdleTimeout: serverIdleTimeout, WriteTimeout: s.protocol.WriteTimeout,
		ErrorLog:    slog.NewLogLogger(s.log.Handler(), slog.LevelError),
		BaseContext: func(net.Listener) context.Context { return ctx },
		// A shared fetch carries each of the visitor's headers, whose number the calling node has checked.
		MaxHeaderValueCount: math.MaxInt,
		ConnState: func(_ net.Conn, state http.ConnState) {
			switch state {
			case http.StateNew:
				conns.Add(1)
			case http.StateClosed, http.StateHijacked:
				conns.Done()
			}
		},
	}
	defer context.AfterFunc(ctx, func() { _ = s.listener.Close() })()
	_ = server.Serve(s.listener) // fails only when the listener is closed
	// After a handover, calls in flight finish and callers reconnect to the new process.
	server.SetKeepAlivesEnabled(false)
	<-ctx.Done()
	_ = server.Close()
	conns.Wait()
}

// Caller returns the authenticated name of the node that sent a request to a Server.
func Caller(r *http.Request) string { return r.RemoteAddr }

// ReadJSON decodes the body of a call. It reads the whole body, because only then does net/http cancel
// the request's context when the caller disconnects.
func ReadJSON(r *http.Request, into any) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}
