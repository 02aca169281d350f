package cache

// grpc.go relays native gRPC calls and reports failures as gRPC statuses.

import (
	"context"
	"errors"
	"net/http"
	"time"

	"edgecdn/relay"
)

// IsGRPC reports whether the request is a native gRPC call.
func (r *Request) IsGRPC() bool {
	if r.Method != http.MethodPost {
		return false
	}
	contentType, _ := r.Field("content-type")
	return relay.IsGRPC(r.Method, contentType)
}

// SetGRPC notes the status that a gRPC call ends with.
func (o *Outcome) SetGRPC(code relay.Code) { o.HasGRPC, o.GRPC = true, code }

// grpc forwards a call within its deadline. A call neither stores nor invalidates anything.
func (x *exchange) grpc() {
	x.r.Outcome = Outcome{Fwd: FwdMethod}
	if x.r.Route.Bypass {
		x.r.Outcome.Fwd = FwdBypass
	}
	x.r.Outcome.SetGRPC(relay.Canceled) // unless it gets to an end
	out := x.own()
	out.early = nil
	value, _ := x.r.Field("grpc-timeout")
	if timeout, ok := relay.ParseTimeout(value); ok {
		x.deadline = time.Now().Add(timeout)
		ctx, cancel := context.WithDeadline(out.request.Context(), x.deadline)
		defer cancel()
		out.request = out.request.WithContext(ctx)
	}
	sent := time.Now()
	resp, fields, err := x.cache.forward(&out)
	if err != nil {
		x.cache.stats.FetchErrors.Add(1)
		x.failGRPC(x.grpcStatus(err), errorToken(err))
		return
	}
	got := x.cache.receive(x.r, resp, fields, sent)
	if x.lastingKind(resp, got.fields) != relay.GRPC { // trailers-only, or not gRPC
		status, _ := fieldValue(got.fields, "grpc-status")
		x.r.Outcome.SetGRPC(relay.ParseCode(status))
	}
	x.relay(resp, got.fields, got.sized)
}

// copyMessages sends the messages and the status of a call whose header has been written.
func (x *exchange) copyMessages(drain context.Context, resp *http.Response) {
	x.flush()
	whole, err := relay.CopyMessages(drain, unbuffered{x}, resp.Body)
	if err == nil {
		x.r.Outcome.SetGRPC(relay.ParseCode(resp.Trailer.Get("Grpc-Status")))
		x.writeTrailers(trailersOf(resp))
		return
	}
	status := x.grpcStatus(err)
	x.r.Outcome.SetGRPC(status.Code)
	if !whole {
		panic(http.ErrAbortHandler)
	}
	x.writeTrailers(status.Trailers())
}

// deadlineSlack is how much earlier than ours the client's timer may cancel a call.
const deadlineSlack = 20 * time.Millisecond

// grpcStatus returns the status of a call that has failed.
func (x *exchange) grpcStatus(err error) *relay.Status {
	if !x.deadline.IsZero() {
		if left := time.Until(x.deadline); left <= 0 || left < deadlineSlack && x.hr.Context().Err() != nil {
			return &relay.Status{Code: relay.DeadlineExceeded, Message: "deadline exceeded"}
		}
	}
	if status, ok := errors.AsType[*relay.Status](err); ok {
		return status
	}
	failed, ok := errors.AsType[originError](err)
	if !ok || x.hr.Context().Err() != nil { // the client is gone
		panic(http.ErrAbortHandler)
	}
	x.cache.log.Warn("cache: gRPC call failed", "host", x.r.Host, "origin", x.r.Route.Origin, "err", err)
	token, status := failed.ProxyError()
	return &relay.Status{Code: relay.CodeOf(status), Message: "the call to the origin failed: " + token}
}

// failGRPC answers with a trailers-only response. token is the error type of Proxy-Status.
func (x *exchange) failGRPC(status *relay.Status, token string) {
	x.r.Outcome.SetGRPC(status.Code)
	x.writeHeader(http.StatusOK, append(status.Trailers(),
		Field{"content-type", "application/grpc"}, Field{"date", httpDate(time.Now())},
		x.cache.proxyStatus(token), x.cache.statusField(x.r)))
}
