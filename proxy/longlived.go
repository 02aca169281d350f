package proxy

// longlived.go is what WebSockets, event streams and gRPC calls have in common.

import (
	"context"
	"net/http"

	"edgecdn/message"
	"edgecdn/relay"
)

// beginLasting makes the exchange a lasting one, unless kind is 0. Where the limit is
// reached it answers 503 and reports false.
func (x *Exchange) beginLasting(kind relay.Kind) (drain context.Context, ok bool) {
	if kind == 0 || x.r.Server == nil {
		return context.Background(), true
	}
	if drain, ok = x.r.Server.BeginLasting(kind); !ok {
		x.Fail(http.StatusServiceUnavailable, "connection_limit_reached", message.LastingLimitReached, message.Field{"retry-after", "1"})
		return nil, false
	}
	x.r.Outcome.Lasting = kind
	return drain, true
}

// lastingKind returns the kind of exchange that a response begins.
func (x *Exchange) lastingKind(resp *http.Response, fields []message.Field) relay.Kind {
	if x.r.Method == http.MethodHead || resp.Body == http.NoBody {
		return 0
	}
	if _, trailersOnly := message.Get(fields, "grpc-status"); trailersOnly {
		return 0
	}
	contentType, _ := message.Get(fields, "content-type")
	return relay.KindOf(resp.StatusCode, contentType, x.r.IsGRPC())
}

// unbuffered sends each write to the client at once.
type unbuffered struct{ x *Exchange }

func (u unbuffered) Write(p []byte) (int, error) {
	n, err := u.x.w.Write(p)
	if err == nil {
		err = http.NewResponseController(u.x.w).Flush()
	}
	if err != nil {
		u.x.proxy.stats.ClientsDropped.Add(1)
	}
	return n, err
}

// IsLongLived reports whether a response begins an exchange that may stay open indefinitely.
func (x *Exchange) IsLongLived(resp *Response) bool {
	return x.lastingKind(resp.Response, resp.Fields) != 0
}
