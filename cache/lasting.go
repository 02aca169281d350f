package cache

// lasting.go is what WebSockets, event streams and gRPC calls have in common.

import (
	"context"
	"io"
	"net/http"

	"edgecdn/relay"
)

// Server is what a lasting exchange needs of the server that took its request.
type Server interface {
	// BeginLasting is called when the origin's response has made the exchange a lasting one.
	// drain ends when the exchange should end. It reports false where the limit is reached.
	BeginLasting(kind relay.Kind) (drain context.Context, ok bool)
	// Socket sends the header that was written with status 101, and returns the client's end
	// of the WebSocket. It is valid until the handler returns.
	Socket() (io.ReadWriteCloser, error)
}

// LastingLimitReached is the reason given to a client that server.limits.lasting refuses.
const LastingLimitReached = "too many open sockets, event streams and gRPC calls"

// beginLasting makes the exchange a lasting one, unless kind is 0. Where the limit is
// reached it answers 503 and reports false.
func (x *exchange) beginLasting(kind relay.Kind) (drain context.Context, ok bool) {
	if kind == 0 || x.r.Server == nil {
		return context.Background(), true
	}
	if drain, ok = x.r.Server.BeginLasting(kind); !ok {
		x.fail(http.StatusServiceUnavailable, "connection_limit_reached", LastingLimitReached, Field{"retry-after", "1"})
		return nil, false
	}
	x.r.Outcome.Lasting = kind
	return drain, true
}

// lastingKind returns the kind of exchange that a response begins.
func (x *exchange) lastingKind(resp *http.Response, fields []Field) relay.Kind {
	if x.r.Method == http.MethodHead || resp.Body == http.NoBody {
		return 0
	}
	if _, trailersOnly := fieldValue(fields, "grpc-status"); trailersOnly {
		return 0
	}
	contentType, _ := fieldValue(fields, "content-type")
	return relay.KindOf(resp.StatusCode, contentType, x.r.IsGRPC())
}

// unbuffered sends each write to the client at once.
type unbuffered struct{ x *exchange }

func (u unbuffered) Write(p []byte) (int, error) {
	n, err := u.x.w.Write(p)
	if err == nil {
		err = http.NewResponseController(u.x.w).Flush()
	}
	if err != nil {
		u.x.cache.stats.ClientsDropped.Add(1)
	}
	return n, err
}
