package server

// overload.go measures how long new TLS connections wait for a processor; gate decides which to refuse.

import (
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// waitedSince returns how long a connection that has not been read yet has waited. Over TCP that
// includes the kernel's accept queue. A slow client cannot lengthen it.
func waitedSince(nc net.Conn, accepted time.Time) time.Duration {
	waited := time.Since(accepted)
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return waited
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails if it is closed already
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO); err == nil {
				waited = max(waited, time.Duration(info.Last_data_recv)*time.Millisecond)
			}
		})
	}
	return waited
}

// quicTurns is how often a QUIC connection waits for a processor for each time that one over TCP
// does: its packets pass through several goroutines.
const quicTurns = 4

// runQueue estimates the wait of a QUIC handshake. quic-go accepts a refusal only before it starts
// the handshake's goroutine, so the wait is that of a goroutine started for an earlier connection.
type runQueue struct {
	latest atomic.Pointer[runQueueSample]
}

type runQueueSample struct {
	taken time.Time
	wait  time.Duration
}

// wait returns the latest measurement, unless it is older than the wait itself, and starts another.
func (q *runQueue) wait() time.Duration {
	now := time.Now()
	go func() { q.latest.Store(&runQueueSample{time.Now(), quicTurns * time.Since(now)}) }()
	if s := q.latest.Load(); s != nil && now.Sub(s.taken) < s.wait {
		return s.wait
	}
	return 0
}
