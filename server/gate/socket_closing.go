package gate

// socket_closing.go keeps counting a closed connection whose data the kernel has not delivered yet. A closed socket
// cannot be measured, so a duplicate of it stays open. To the other side, the connection has simply been closed.

import (
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/machine"
)

const (
	// A closed socket that holds up to closingBytesMin is left to the kernel, like that of a small hit.
	closingBytesMin = smallHitBytes
	// The pause between two measurements of a closed socket doubles within these bounds.
	closingPauseMin, closingPauseMax = 50 * time.Millisecond, time.Second
	// closingPatience is how long a closed socket is kept without progress. By then, the kernel gives it up at its next probe.
	closingPatience = 5 * time.Minute
	// Closed sockets take at most 1/closingFilesDivisor of the file descriptors, and none once half are in use.
	closingFilesDivisor = 16
)

// closingSocket is the duplicate of a closed connection. Its buffers cannot grow, so it is never aborted.
type closingSocket struct {
	file       *os.File
	buffers    SocketBuffers
	queue      *SendQueue
	bytes      int // at the last measurement
	pause      time.Duration
	progressAt time.Time
}

// CloseConn implements share.Socket.
func (b *SocketBuffers) CloseConn(conn io.Closer) error {
	rest := b.duplicate()
	err := conn.Close()
	b.Close()
	if rest != nil {
		rest.begin()
	}
	return err
}

// duplicate returns nil unless the socket counts, and has much left to send.
func (b *SocketBuffers) duplicate() *closingSocket {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isListed || !(b.gate.surveys.countAgainstLimit.Load() || b.gate.tcpShares.isScarce.Load()) {
		return nil
	}
	b.setListed(false) // a concurrent call makes no second duplicate
	queue := NewSendQueue(nil)
	bytes := queue.memoryOf(b.socket)
	if bytes <= closingBytesMin {
		return nil
	}
	file := duplicateSocket(b.socket, int(b.gate.stats.SocketsClosing.Load()))
	if file == nil {
		return nil
	}
	c := &closingSocket{file: file, queue: queue, bytes: bytes, pause: closingPauseMin, progressAt: time.Now()}
	socket, _ := file.SyscallConn() // fails only for a nil file
	c.buffers.Init(b.gate, socket, nil)
	c.buffers.holder, c.buffers.limitsUnsent = b.holder, true
	return c
}

// duplicateSocket returns nil if the socket has unread input, because closing it then resets the connection and frees the
// buffers. It also does if file descriptors are short. closing is the number of duplicates.
func duplicateSocket(socket syscall.RawConn, closing int) (file *os.File) {
	_ = socket.Control(func(fd uintptr) { // a closed socket has no duplicate
		if unread, err := unix.IoctlGetInt(int(fd), unix.SIOCINQ); err != nil || unread > 0 {
			return
		}
		duplicate, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return
		}
		if files := machine.FilesAt(uintptr(duplicate)); files.Free < files.Open || closing >= (files.Open+files.Free)/closingFilesDivisor {
			_ = unix.Close(duplicate) // the original stays open
			return
		}
		file = os.NewFile(uintptr(duplicate), "closing socket")
	})
	return file
}

// begin does what closing the original would have done without the duplicate.
func (c *closingSocket) begin() {
	isShutDown := false
	_ = c.buffers.socket.Control(func(fd uintptr) { // the duplicate is open
		linger, err := unix.GetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER)
		mustReset := err != nil || linger.Onoff != 0 // a FIN would make a truncated transfer look complete
		isShutDown = !mustReset && unix.Shutdown(int(fd), unix.SHUT_RDWR) == nil
	})
	if !isShutDown {
		_ = c.file.Close() // nobody is left to tell
		return
	}
	b := &c.buffers
	b.gate.stats.SocketsClosing.Add(1)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setListed(true)
	if b.gate.surveys.areCounted.Load() {
		b.setBytes(c.bytes)
	}
	time.AfterFunc(c.pause, c.check)
}

// check leaves the socket to the kernel once it holds little, or has made no progress for long.
func (c *closingSocket) check() {
	bytes, now := c.queue.memoryOf(c.buffers.socket), time.Now()
	if bytes < c.bytes {
		c.bytes, c.progressAt = bytes, now
	}
	if bytes > closingBytesMin && now.Sub(c.progressAt) < closingPatience {
		c.pause = min(2*c.pause, closingPauseMax)
		time.AfterFunc(c.pause, c.check)
		return
	}
	c.buffers.Close()
	_ = c.file.Close() // nobody is left to tell
	c.buffers.gate.stats.SocketsClosing.Add(-1)
}
