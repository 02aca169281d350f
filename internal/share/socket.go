package share

import (
	"io"
	"syscall"
)

// Sockets counts the kernel's buffers of connections toward the shares of memory. It is safe for concurrent use.
type Sockets interface {
	// NewSocket returns the count of one connection. If the buffers outgrow a share, conn is aborted.
	NewSocket(socket syscall.RawConn, conn Aborter) Socket
}

// Aborter is a connection that can be reset.
type Aborter interface {
	// Abort frees the socket's buffers at once. It must not wait for a disk, nor call the connection's Socket.
	Abort()
}

// Socket is the count of one connection.
type Socket interface {
	// Begin makes the buffers count toward h, until the next Begin.
	Begin(h Holder[string])
	// Move is called after bytes have been read or written. It may abort any connection, and so must be called
	// without a lock that an Aborter takes, and outside the callbacks of a syscall.RawConn.
	Move(bytes int)
	// End records that the transfer has ended. What it has left in the buffers still counts, but the connection is not
	// aborted until the next Begin.
	End()
	// Close ends the count.
	Close()
	// CloseConn closes the connection, and ends the count once the kernel has delivered what is left to send.
	CloseConn(conn io.Closer) error
}

// Admitter counts work that is no client's HTTP request toward the shares of memory. It is safe for concurrent use.
type Admitter interface {
	// Admit counts bytes for h until Release, unless h holds its share.
	Admit(h Holder[string], bytes int) bool
	// Release undoes Admit.
	Release(h Holder[string], bytes int)
}

// NodeMemory is all that counts toward the shares of a node's memory.
type NodeMemory interface {
	Memory
	Sockets
	Admitter
}

// StreamGroup returns the group of a layer 4 stream. No origin can have that name.
func StreamGroup(name string) string { return "stream " + name }
