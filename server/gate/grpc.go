package gate

// grpc.go adapts body limits and refusals to gRPC calls.

import (
	"math"
	"net/http"

	"edgecdn/request/message"
	"edgecdn/request/relay"
)

// limitPerMessage applies body_bytes to each message instead of the whole body, and lets a streaming
// client stay idle between messages.
func (b *requestBody) limitPerMessage() {
	upload := &relay.Upload{Body: b.stream, MaxBytes: b.remaining}
	if web, ok := b.stream.(*grpcWebStream); ok {
		if b.stream = web.Stream; web.call.base64Request { // the engine's stream may be a Duplex
			upload.Body = relay.NewTextReader(b.stream)
		}
	}
	if stream, ok := b.stream.(Duplex); ok && b.x.ContentLength < 0 {
		upload.AllowIdle = stream.AllowIdle
	}
	b.source, b.remaining = upload, math.MaxInt64-1
}

// refuseGRPC sets Reply to a gRPC trailers-only response.
func (x *Exchange) refuseGRPC(status int, reason string) Decision {
	refusal := relay.Status{Code: relay.CodeOf(status), Message: reason}
	x.Request.Outcome.SetGRPC(refusal.Code)
	x.Status, x.Reply.Status = http.StatusOK, http.StatusOK
	x.Reply.Fields = append(append(x.Reply.Fields, refusal.Trailers()...),
		message.Field{Name: "content-type", Value: "application/grpc"}, message.Field{Name: "content-length", Value: "0"})
	if x.grpcWeb != nil {
		x.Reply.Fields, _ = x.grpcWeb.translateHeader(x.Reply.Fields)
	}
	return SendReply
}
