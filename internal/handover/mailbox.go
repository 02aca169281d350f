package handover

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"edgecdn/internal/listen"
)

const (
	messageBytesMax = 256 << 10
	postTimeout     = time.Second
)

// Mailbox carries messages from old processes to the newest one. All processes of a node share
// both of its ends, and messages wait in it during a handover.
type Mailbox struct{ in, out *os.File }

// OpenMailbox inherits or creates the node's mailbox.
func OpenMailbox(sockets *listen.Sockets) (*Mailbox, error) {
	key := listen.Key{Owner: "mailbox"}
	if ends := sockets.TakeConnected(key); len(ends) == 2 {
		return &Mailbox{ends[0], ends[1]}, nil
	}
	in, out, err := listen.Pair(syscall.SOCK_SEQPACKET)
	if err != nil {
		return nil, fmt.Errorf("open the mailbox for restarts: %w", err)
	}
	sockets.Track(key, in)
	sockets.Track(key, out)
	return &Mailbox{in, out}, nil
}

// Post sends a message, which must not be empty. It fails if the mailbox stays full for a second.
func (m *Mailbox) Post(msg []byte) error {
	_ = m.out.SetWriteDeadline(time.Now().Add(postTimeout)) // if it is closed, Write fails
	_, err := m.out.Write(msg)
	return err
}

// Deliver passes messages to receive until ctx ends. Only the newest process may call it, and only once.
func (m *Mailbox) Deliver(ctx context.Context, receive func(msg []byte)) error {
	defer context.AfterFunc(ctx, func() { _ = m.in.SetReadDeadline(time.Now()) })()
	buffer := make([]byte, messageBytesMax)
	for {
		switch n, err := m.in.Read(buffer); {
		case err == nil:
			receive(buffer[:n])
		case ctx.Err() != nil:
			return nil
		default:
			return fmt.Errorf("read the mailbox for restarts: %w", err)
		}
	}
}

// Close closes this process's ends.
func (m *Mailbox) Close() {
	_, _ = m.in.Close(), m.out.Close() // other processes can still read queued messages
}
