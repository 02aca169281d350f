package proxy

// longlived.go has the code shared by WebSockets, event streams and gRPC calls.

import (
	"context"
	"net/http"

	"edgecdn/request/message"
	"edgecdn/request/relay"
)

// beginLongLived registers a long-lived connection, unless kind is 0. At the limit it sends a 503 and
// reports false.
func (x *Responder) beginLongLived(kind relay.Kind) (drain context.Context, ok bool) {
	if kind == 0 || x.r.Server == nil {
		return context.Background(), true
	}
	if drain, ok = x.r.Server.BeginLasting(kind); !ok {
		if kind == relay.Stream { // it also works as an ordinary response
			return context.Background(), true
		}
		x.Fail(http.StatusServiceUnavailable, "connection_limit_reached", message.LastingLimitReached, message.Field{"retry-after", "1"})
		return nil, false
	}
	x.r.Outcome.Lasting = kind
	return drain, true
}

// longLivedKind returns the kind of long-lived connection that a response starts, or 0.
func (x *Responder) longLivedKind(resp *http.Response, fields []message.Field) relay.Kind {
	if x.r.Method == http.MethodHead || resp.Body == http.NoBody {
		return 0
	}
	if _, trailersOnly := message.Get(fields, "grpc-status"); trailersOnly {
		return 0
	}
	contentType, _ := message.Get(fields, "content-type")
	if resp.StatusCode == http.StatusOK && resp.ContentLength < 0 && relay.IsStreamType(contentType) {
		return relay.Stream
	}
	return relay.KindOf(resp.StatusCode, contentType, x.r.IsGRPC())
}

// flushWriter writes to the client and flushes after each write.
type flushWriter struct{ x *Responder }

func (u flushWriter) Write(p []byte) (int, error) {
	n, err := u.x.w.Write(p)
	if err == nil {
		err = http.NewResponseController(u.x.w).Flush()
	}
	if err != nil {
		u.x.proxy.stats.ClientsDropped.Add(1)
	}
	return n, err
}

// IsLongLived reports whether a response begins an exchange that may stay open indefinitely,
// and whether that is a message stream.
func (x *Responder) IsLongLived(resp *Response) (longLived, stream bool) {
	kind := x.longLivedKind(resp.Response, resp.Fields)
	return kind != 0, kind == relay.Stream
}

// CopyStream sends a message stream to another node, after its header has been written.
func (x *Responder) CopyStream(resp *Response) {
	relay.AllowSilence(resp.Body)
	x.copyUnbuffered(resp.Response)
}

// copyUnbuffered flushes the header, then sends each part of the body as it arrives.
func (x *Responder) copyUnbuffered(resp *http.Response) {
	x.Flush()
	if err := relay.Copy(flushWriter{x}, resp.Body); err != nil {
		if ErrorType(err) != "" { // the origin has failed, not the client
			x.AbortIncomplete(err)
		}
		panic(http.ErrAbortHandler)
	}
	x.WriteTrailers(message.Trailers(resp))
}
