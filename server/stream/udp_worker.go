package stream

// udp_worker.go serves one socket of a listener and all its sessions in one goroutine.
// Their sockets are in one epoll instance, which Go's poller waits for.

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/proxyproto"
	"edgecdn/origin/pool"
)

type udpWorker struct {
	listener      *udpListener
	socket, epoll int
	epollFile     *os.File
	canceledCtx   context.Context // already cancelled, so that Pick never waits

	mu               sync.Mutex // held for a round or a sweep; guards the sessions too
	now              time.Time  // when the round began
	events           [batchMessages]unix.EpollEvent
	sessions         map[flow]*udpSession
	bySocket         map[int32]*udpSession
	finishedSessions []*udpSession // to be closed once no queued datagram refers to them
}

// flow identifies a session.
type flow struct {
	client   netip.AddrPort // port 0 if no replies are expected
	local    netip.Addr
	endpoint string // only with "spread: packet", where a client has a session for each endpoint
}

func newUDPWorker(l *udpListener, socket int) (*udpWorker, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	done, cancel := context.WithCancel(context.Background())
	cancel()
	w := &udpWorker{listener: l, socket: socket, epoll: epoll, canceledCtx: done, sessions: map[flow]*udpSession{}, bySocket: map[int32]*udpSession{}}
	if err := errors.Join(unix.SetNonblock(epoll, true), w.watch(socket)); err != nil {
		return nil, errors.Join(err, unix.Close(epoll))
	}
	w.epollFile = os.NewFile(uintptr(epoll), "epoll")
	return w, nil
}

func (w *udpWorker) watch(fd int) error {
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(w.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}))
}

// close closes the worker's descriptors. It must have no sessions and admit no new ones.
func (w *udpWorker) close() {
	_ = w.epollFile.Close() // waits for the current round
	closeFD(w.socket)
}

func (w *udpWorker) serve() {
	raw, err := w.epollFile.SyscallConn()
	for round := w.forwardPending; err == nil; {
		err = raw.Read(round)
	}
}

// forwardPending forwards the pending datagrams, at most one batch per socket. It returns false if
// there were none.
func (w *udpWorker) forwardPending(uintptr) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	events := pollEvents(w.epoll, w.events[:])
	if len(events) == 0 {
		return false
	}
	w.now = time.Now()
	b := batches.Get().(*batch)
	defer batches.Put(b)
	clients := len(events) == len(w.events) // a full event list may omit the listener, which must not starve
	for _, event := range events {
		if u := w.bySocket[event.Fd]; u != nil {
			u.readReplies(b)
		} else {
			clients = true
		}
		if b.full() {
			w.flush(b, ToClient)
		}
	}
	w.flush(b, ToClient)
	if clients {
		w.readClients(b)
		w.flush(b, ToEndpoint)
	}
	return true
}

func (w *udpWorker) flush(b *batch, to direction) {
	b.flush(to, w.listener.supportsOffload)
	w.closeFinished()
}

func (w *udpWorker) closeFinished() {
	for _, u := range w.finishedSessions {
		u.close()
	}
	clear(w.finishedSessions)
	w.finishedSessions = w.finishedSessions[:0]
}

func (w *udpWorker) readClients(b *batch) {
	messages, _ := b.receive(w.socket) // an unconnected socket gets no errors from the network
	s := w.listener.stream.Load()
	cfg := s.settings.Load()
	for i := range messages {
		m := &messages[i]
		addresses := proxyproto.Header{Client: m.from.addrPort(), Local: w.listener.boundAddress}
		if m.localAddr.IsValid() {
			addresses.Local = netip.AddrPortFrom(m.localAddr.Unmap(), addresses.Local.Port())
		}
		var u *udpSession
		for payload := range m.datagrams {
			if u == nil || cfg.Spread == spreadPacket {
				u = w.sessionFor(s, cfg, m, addresses, payload)
			}
			if u != nil {
				b.queue = append(b.queue, u.recordRequest(addresses, payload))
			}
		}
	}
}

// sessionFor finds or opens the session of a client's datagram; nil if it is refused.
func (w *udpWorker) sessionFor(s *stream, cfg *settings, m *message, addresses proxyproto.Header, payload []byte) *udpSession {
	key := flow{client: addresses.Client, local: m.localAddr}
	if cfg.isOneWay() { // senders such as logger use a new port for each message
		key.client = netip.AddrPortFrom(key.client.Addr(), 0)
	}
	var lease *pool.Lease
	if cfg.Spread == spreadPacket {
		if lease = w.pickForPacket(s, key); lease == nil {
			s.refuse(refusedNoEndpoint)
			return nil
		}
		key.endpoint = lease.Address()
	}
	u := w.sessions[key]
	if u == nil {
		u = &udpSession{
			session: session{stream: s, frontend: w.listener.key, addresses: addresses, lease: lease},
			worker:  w, cfg: cfg, key: key, replyTo: m.from, sourceControlMsg: m.sourceControl(),
		}
		if u.open(payload) {
			return u
		}
		u = nil
	}
	if lease != nil {
		lease.Done()
	}
	return u
}

// pickForPacket chooses the endpoint for one datagram. A breaker trial needs an outcome, which only a
// session can provide. If the trial's endpoint already has a session, the trial succeeds if that
// session is confirmed, and is skipped otherwise.
func (w *udpWorker) pickForPacket(s *stream, key flow) *pool.Lease {
	choice := s.hint(key.client.Addr())
	lease, err := s.pool.Pick(w.canceledCtx, choice)
	if err != nil || !lease.State().Trial {
		return lease
	}
	key.endpoint = lease.Address()
	switch u := w.sessions[key]; {
	case u == nil:
	case u.successReported:
		lease.Observe(pool.Outcome{Kind: pool.Success})
	default:
		lease.Done()
		choice.AvoidTrial = true
		choice.Optional = true
		lease, _ = s.pool.Pick(w.canceledCtx, choice) // nil after an error
	}
	return lease
}

func (w *udpWorker) sweep(now time.Time) (busy bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, u := range w.bySocket {
		u.sweep(now)
	}
	w.closeFinished()
	return len(w.bySocket) > 0
}
