package origin

// h1_crossing.go finds out whether a request has crossed the origin's close of an idle connection, so that even a POST
// can be resent. HTTP/1.1 has no GOAWAY, so the evidence comes from TCP.
//
// The close alone proves nothing. A server that has closed only its sending side may still process what arrives, as
// Node.js does after socket.end(). Its kernel then acknowledges the request, and otherwise answers with a reset.

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// A request that is neither acknowledged nor reset within crossingWaitMin, and within crossingTimeouts of TCP's
	// retransmission timeouts, counts as lost.
	crossingWaitMin, crossingTimeouts = time.Second, 3
	// crossingPoll is needed because an acknowledgement wakes nobody.
	crossingPoll = 5 * time.Millisecond
)

// hasCrossedClose reports whether the origin processes nothing but the first sentBefore bytes. Call it after a read
// has returned io.EOF. It usually waits for a round trip.
func (c *h1Conn) hasCrossedClose(sentBefore uint64) bool {
	info := tcpInfo(c.tcp)
	deadline := time.Now().Add(max(crossingWaitMin, crossingTimeouts*time.Duration(info.Rto)*time.Microsecond))
	poll := time.NewTicker(crossingPoll)
	defer poll.Stop()
	for ; info.Bytes_acked == sentBefore+1; info = tcpInfo(c.tcp) { // SYN counts as one
		switch {
		case info.State == unix.BPF_TCP_CLOSE:
			// A reset without FIN may follow a crash. It reads as io.EOF too, if an upload has taken the error.
			return info.Bytes_received == c.bytesReceived()+1 // FIN counts as one
		case c.isAborted():
			return false
		case time.Now().After(deadline):
			return c.discardUnsentOnClose() == nil
		}
		<-poll.C
	}
	return false
}

// discardUnsentOnClose keeps the kernel from delivering a request after the connection is closed.
func (c *h1Conn) discardUnsentOnClose() (err error) {
	_ = c.rawConn.Control(func(fd uintptr) { // the connection is open
		err = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	})
	return err
}

// bytesSent returns how much has been written to the socket.
func (c *h1Conn) bytesSent() uint64 {
	counting, ok := c.tcp.(*countingConn)
	if !ok {
		return 0
	}
	return counting.sent.Load() + c.rawSent
}

// bytesReceived returns how much has been read from the socket.
func (c *h1Conn) bytesReceived() uint64 {
	counting, ok := c.tcp.(*countingConn)
	if !ok {
		return 0
	}
	return counting.bytesRead + c.rawReceived
}
