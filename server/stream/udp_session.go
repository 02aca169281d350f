package stream

// udp_session.go forwards the datagrams between one client address and one endpoint.

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/machine"
	"edgecdn/internal/proxyproto"
	"edgecdn/origin/pool"
)

const (
	// assumeHealthyAfter is how long a session must last without an ICMP error before its endpoint
	// counts as healthy, if no reply is expected.
	assumeHealthyAfter = time.Second
	// shutdownIdle replaces the idle timeout during shutdown, because UDP does not signal the end of a
	// session.
	shutdownIdle = time.Second
	// continuedSendingGap distinguishes a client that keeps sending from one whose last datagrams, such
	// as acknowledgements, needed no reply.
	continuedSendingGap = time.Second
)

// udpSession is guarded by its worker's lock.
type udpSession struct {
	session
	worker           *udpWorker
	cfg              *settings // fixed at the start, so a reload cannot change answers, quic or proxy_protocol
	key              flow
	socket           int      // connected to the endpoint
	replyTo          sockaddr // never changes, so replies go only to the address that opened the session
	sourceControlMsg []byte   // control message with the source address, or nil
	proxyHeader      []byte   // the PROXY header, or nil
	quic             quicSession

	repliesLeft     int       // replies that the endpoint may still send
	waitingSince    time.Time // time of the first request since the last reply
	resentAt        time.Time // time of the first request at least continuedSendingGap later
	successReported bool      // a success has been reported to the pool
	finished        bool
	endReason       endReason
}

func (c *settings) isOneWay() bool       { return c.Answers != nil && *c.Answers == 0 }
func (c *settings) expectsReplies() bool { return c.Answers != nil && *c.Answers > 0 }

// open connects the session and adds it to its worker. first is the client's first datagram.
func (u *udpSession) open(first []byte) bool {
	if !u.admit() {
		return false
	}
	allowed := u.checkClient(u.cfg)
	if allowed && u.cfg.QUIC {
		u.followQUIC(first)
	}
	if !allowed || !u.connect(u.worker.canceledCtx, u.dial) {
		u.release()
		return false
	}
	if u.cfg.ProxyProtocol != "" {
		u.proxyHeader = u.addresses.AppendDatagram(nil)
	}
	u.worker.sessions[u.key], u.worker.bySocket[int32(u.socket)] = u, u
	return true
}

func (u *udpSession) dial(endpoint string) error {
	address, err := u.stream.resolver.lookup(endpoint)
	if err != nil {
		return err
	}
	if u.socket, err = dialUDP(address); err != nil {
		return err
	}
	if !u.stream.fitsFiles(machine.FilesAt(uintptr(u.socket)).Free) {
		closeFD(u.socket)
		return unix.EMFILE
	}
	if u.cfg.Answers == nil {
		tuneForBulk(u.socket, sessionBufferBytes)
	}
	if err := u.worker.watch(u.socket); err != nil {
		return errors.Join(err, unix.Close(u.socket))
	}
	return nil
}

func (u *udpSession) socketFor(to direction) int {
	if to == ToClient {
		return u.worker.socket
	}
	return u.socket
}

// recordRequest records a datagram from the client and returns the datagram for the endpoint.
func (u *udpSession) recordRequest(addresses proxyproto.Header, payload []byte) datagram {
	if u.cfg.expectsReplies() {
		u.repliesLeft += *u.cfg.Answers
	}
	if now := u.worker.now; u.waitingSince.IsZero() {
		u.waitingSince = now
	} else if u.resentAt.IsZero() && now.Sub(u.waitingSince) >= continuedSendingGap {
		u.resentAt = now
	}
	if u.cfg.QUIC {
		u.recordClientPacketConnID(payload)
	}
	if u.proxyHeader != nil && addresses != u.addresses { // a one-way client has changed its source port
		return datagram{u, addresses.AppendDatagram(nil), payload}
	}
	return datagram{u, u.proxyHeader, payload}
}

// readReplies reads the endpoint's datagrams and queues those that may go to the client.
func (u *udpSession) readReplies(b *batch) {
	messages, err := b.receive(u.socket)
	if err != nil {
		u.checkError(err)
		return
	}
	u.waitingSince, u.resentAt = time.Time{}, time.Time{}
	u.reportSuccess(u.worker.now.Sub(u.startedAt))
	for i := range messages {
		for payload := range messages[i].datagrams {
			if u.cfg.QUIC {
				u.recordEndpointConnID(payload)
			}
			if u.allowReply() {
				b.queue = append(b.queue, datagram{session: u, payload: payload})
			}
		}
	}
	if u.cfg.expectsReplies() && u.repliesLeft == 0 {
		u.finish(endDone)
	}
}

// allowReply counts a reply against the answers and rate limits, and reports whether it may be sent.
func (u *udpSession) allowReply() bool {
	s := u.stream
	if u.cfg.Answers != nil {
		if u.repliesLeft == 0 {
			s.stats.Dropped[droppedExcessReplies].Add(1)
			return false
		}
		u.repliesLeft--
	}
	if !s.proxy.withinRate(s.replyBucket, u.network, s.settings.Load().Limits.AnswerRatePerPrefix) {
		s.stats.Dropped[droppedRate].Add(1)
		return false
	}
	return true
}

// recordSend records the result of sending datagrams.
func (u *udpSession) recordSend(to direction, datagrams []datagram, err error) {
	if err != nil {
		u.stream.stats.Dropped[droppedSend].Add(uint64(len(datagrams)))
		if to == ToEndpoint {
			u.checkError(err)
		}
		return
	}
	bytes := 0
	for i := range datagrams {
		bytes += len(datagrams[i].payload)
	}
	u.countBytes(to, bytes)
	u.stream.stats.Packets[to].Add(uint64(len(datagrams)))
}

// checkError ends the session if err means that the endpoint is unreachable. The client's next datagram
// opens a new session.
func (u *udpSession) checkError(err error) {
	if !u.finished && (err == unix.ECONNREFUSED || err == unix.EHOSTUNREACH || err == unix.ENETUNREACH || err == unix.EACCES) {
		u.stream.reportFailure(u.lease, err, 0)
		u.finish(endError)
	}
}

func (u *udpSession) reportSuccess(latency time.Duration) {
	if !u.successReported {
		u.successReported = true
		u.lease.Observe(pool.Outcome{Kind: pool.Success, Latency: latency})
	}
}

func (u *udpSession) sweep(now time.Time) {
	s, waiting := u.stream, u.cfg.expectsReplies() && !u.waitingSince.IsZero()
	switch reason, expired := u.expired(now); {
	case expired:
		u.finish(reason)
	case waiting && now.Sub(u.waitingSince) >= s.settings.Load().AnswerTimeout:
		u.reportMissingReply()
		u.finish(endReplyTimeout)
	case u.getsNoReplies(now) && u.lease.State().Removed: // health checks no longer cover it
		u.finish(endDrain)
	case s.proxy.stopping.Load() && (u.cfg.isOneWay() || now.Sub(u.lastActive) >= shutdownIdle):
		u.finish(endShutdown)
	case !waiting && now.Sub(u.startedAt) >= assumeHealthyAfter:
		u.reportSuccess(0)
	}
}

// getsNoReplies reports whether the client sends without any sign that the endpoint is alive.
func (u *udpSession) getsNoReplies(now time.Time) bool {
	return u.cfg.isOneWay() || !u.resentAt.IsZero() && now.Sub(u.resentAt) >= u.stream.settings.Load().AnswerTimeout
}

// reportMissingReply counts a missing reply against the endpoint, unless it is the last usable one: the
// client may have sent something that no server replies to.
func (u *udpSession) reportMissingReply() {
	others := u.stream.hint(u.addresses.Client.Addr())
	others.Avoid = []string{u.lease.Address()}
	if u.stream.pool.HasAlternative(others) {
		u.stream.stats.EndpointFailures.Add(1)
		u.lease.Observe(pool.Outcome{Kind: pool.NoResponse})
	}
}

// finish marks the session to be closed after the current flush or sweep.
func (u *udpSession) finish(reason endReason) {
	if !u.finished {
		u.finished, u.endReason = true, reason
		u.worker.finishedSessions = append(u.worker.finishedSessions, u)
	}
}

// close closes the session. Its socket is never reused, because another session could receive this
// one's late replies.
func (u *udpSession) close() {
	delete(u.worker.sessions, u.key)
	delete(u.worker.bySocket, int32(u.socket))
	closeFD(u.socket) // also removes it from the epoll instance
	for _, id := range u.quic.ids {
		u.stream.quicRoutes.remove(id)
	}
	u.release()
	u.end(u.endReason)
}
