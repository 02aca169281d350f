package message

// engine.go declares the interfaces that protocol engines implement for handlers.

import (
	"context"
	"io"

	"edgecdn/request/relay"
)

// Server provides the operations that a long-lived connection needs from the server that accepted its
// request.
type Server interface {
	// BeginLasting is called when the origin's response starts a long-lived connection. drain is cancelled
	// when it should close. ok is false if the limit is reached.
	BeginLasting(kind relay.Kind) (drain context.Context, ok bool)
	// Socket sends the header that was written with status 101, and returns the client's end
	// of the WebSocket. It is valid until the handler returns.
	Socket() (io.ReadWriteCloser, error)
}

// LastingLimitReached is the reason given to a client that server.limits.lasting refuses.
const LastingLimitReached = "too many open WebSockets, event streams and gRPC calls"

// FieldWriter is a ResponseWriter that accepts the final headers as a list, instead of WriteHeader.
// Entries already in Header are sent too. It may reorder the list, and keeps it until the response ends.
type FieldWriter interface {
	WriteFields(status int, fields []Field)
}

// An Encoder appends a status and headers in the wire format of one protocol.
type Encoder func(b []byte, status int, fields []Field) []byte
