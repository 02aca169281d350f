package proxy

// grpc.go relays native gRPC calls and reports failures as gRPC statuses.

import (
	"context"
	"errors"
	"net/http"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/relay"
)

// serveGRPC forwards a gRPC call within its deadline. A call neither stores nor invalidates anything.
func (x *Responder) serveGRPC() {
	x.r.Outcome = message.Outcome{Fwd: message.FwdMethod}
	if x.r.Route.Bypass {
		x.r.Outcome.Fwd = message.FwdBypass
	}
	x.r.Outcome.SetGRPC(relay.Canceled) // overwritten if the call completes
	out := x.passRequest()
	out.OnInformational = nil
	value, _ := x.r.Field("grpc-timeout")
	if timeout, ok := relay.ParseTimeout(value); ok {
		x.deadline = time.Now().Add(timeout)
		ctx, cancel := context.WithDeadline(out.Context(), x.deadline)
		defer cancel()
		out.Request = out.WithContext(ctx)
	}
	got, err := x.proxy.fetch(x.r, &out)
	if err != nil {
		x.failGRPC(x.grpcStatus(err), ErrorType(err))
		return
	}
	if x.longLivedKind(got.Response, got.Fields) != relay.GRPC { // trailers-only, or not gRPC
		status, _ := message.Get(got.Fields, "grpc-status")
		x.r.Outcome.SetGRPC(relay.ParseCode(status))
	}
	x.Relay(&got)
}

// copyMessages sends the messages and the status of a call whose header has been written.
func (x *Responder) copyMessages(drain context.Context, resp *http.Response) {
	x.Flush()
	whole, err := relay.CopyMessages(drain, flushWriter{x}, resp.Body)
	if err == nil {
		x.r.Outcome.SetGRPC(relay.ParseCode(resp.Trailer.Get("Grpc-Status")))
		x.WriteTrailers(message.Trailers(resp))
		return
	}
	status := x.grpcStatus(err)
	x.r.Outcome.SetGRPC(status.Code)
	if !whole {
		panic(http.ErrAbortHandler)
	}
	x.WriteTrailers(status.Trailers())
}

// deadlineSlack is how long before our deadline a cancellation by the client still counts as a timeout.
const deadlineSlack = 20 * time.Millisecond

// grpcStatus returns the status of a call that has failed.
func (x *Responder) grpcStatus(err error) *relay.Status {
	if !x.deadline.IsZero() {
		if left := time.Until(x.deadline); left <= 0 || left < deadlineSlack && x.httpReq.Context().Err() != nil {
			return &relay.Status{Code: relay.DeadlineExceeded, Message: "deadline exceeded"}
		}
	}
	if status, ok := errors.AsType[*relay.Status](err); ok {
		return status
	}
	failed, ok := errors.AsType[originError](err)
	if !ok || x.httpReq.Context().Err() != nil { // the client has disconnected
		panic(http.ErrAbortHandler)
	}
	x.proxy.log.Warn("cache: gRPC call failed", "host", x.r.Host, "origin", x.r.Route.Origin, "err", err)
	token, status := failed.ProxyError()
	return &relay.Status{Code: relay.CodeOf(status), Message: "the call to the origin failed: " + token}
}

// failGRPC sends a trailers-only response. token is the error type for Proxy-Status.
func (x *Responder) failGRPC(status *relay.Status, token string) {
	x.r.Outcome.SetGRPC(status.Code)
	x.WriteHeader(http.StatusOK, append(status.Trailers(),
		message.Field{"content-type", "application/grpc"}, message.Field{"date", message.FormatDate(time.Now())},
		x.proxy.proxyStatus(token), x.proxy.CacheStatus(x.r)))
}
