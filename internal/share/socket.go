package share

import "syscall"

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
	// without a lock that an Aborter takes.
	Move(bytes int)
	// End records that the transfer has ended. What it has left in the buffers still counts, but the connection is not
	// aborted until the next Begin.
	End()
	// Close ends the count.
	Close()
}

// NodeMemory is all that an origin's client counts.
type NodeMemory interface {
	Memory
	Sockets
}
