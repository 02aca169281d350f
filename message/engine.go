package message

// engine.go is what handlers need from the protocol engine that received a request.

import (
	"context"
	"io"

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

// FieldWriter is a ResponseWriter that takes a final header as a list, names in
// lower case, in the place of Header and WriteHeader. What its Header holds already is
// sent too. It may reorder the list, and keeps it until the response ends.
type FieldWriter interface {
	WriteFields(status int, fields []Field)
}

// An Encoder appends the start of a header section as one protocol sends it:
// status and fields.
type Encoder func(b []byte, status int, fields []Field) []byte
