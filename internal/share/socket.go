package share

import "syscall"

// Sockets counts the kernel's buffers of connections toward the shares of memory. It is safe for concurrent use.
type Sockets interface {
	// NewSocket returns the count of one connection. If the buffers outgrow a share, conn is aborted.
	NewSocket(socket syscall.RawConn, conn Aborter) Socket
}

// Aborter is a connection that can be reset.
type Aborter interface {
	// Abort closes the socket at once and discards its unsent data. It must not call the connection's Socket.
	Abort()
}

// Socket is the count of one connection.
type Socket interface {
	// Begin makes the buffers count toward h, until the next Begin.
	Begin(h Holder[string])
	// Move is called after bytes have been read or written. It may abort any connection, and so must be called
	// without a lock that an Aborter takes.
	Move(bytes int)
	// End records that the transfer has ended, and reports whether the connection has been aborted for its share.
	// What the transfer has left in the buffers still counts.
	End() (wasEnded bool)
	// Close ends the count.
	Close()
}

// NodeMemory is all that an origin's client counts.
type NodeMemory interface {
	Memory
	Sockets
}
