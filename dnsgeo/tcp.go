package dnsgeo

// tcp.go serves DNS over TCP (RFC 7766), which clients use after a truncated answer. Each connection
// costs a goroutine and a few KiB, so there are limits on connections in total and per address, on
// queries per connection, and on the time per query.

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"
)

// connLimiter counts and limits the open TCP connections.
type connLimiter struct {
	mu      sync.Mutex
	open    int
	perAddr map[netip.Addr]int // has entries only for open connections
}

// acquire counts a new connection, or returns false if a limit is reached. from comes from
// connLimitKey, so an IPv6 /64 counts as one address.
func (c *connLimiter) acquire(from netip.Addr, limits *Limits) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open >= limits.Connections || c.perAddr[from] >= limits.ConnectionsPerAddress {
		return false
	}
	if c.perAddr == nil {
		c.perAddr = make(map[netip.Addr]int)
	}
	c.open++
	c.perAddr[from]++
	return true
}

func (c *connLimiter) release(from netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	if c.perAddr[from]--; c.perAddr[from] == 0 {
		delete(c.perAddr, from)
	}
}

// Connections returns the number of open TCP connections.
func (r *Responder) Connections() int {
	r.connLimiter.mu.Lock()
	defer r.connLimiter.mu.Unlock()
	return r.connLimiter.open
}

func connLimitKey(from netip.Addr) netip.Addr {
	if from.Is6() {
		if p, err := from.Prefix(64); err == nil {
			return p.Addr()
		}
	}
	return from
}

// tcpQueryMax is the largest query accepted over TCP. Real queries are far smaller, even with all
// options.
const tcpQueryMax = 4096

// answerBufferMax is the largest answer buffer that a connection keeps between queries.
const answerBufferMax = 4096

// acceptRetryDelay is the delay after a failed accept, such as when file descriptors have run out.
const acceptRetryDelay = 50 * time.Millisecond

// serveTCP accepts connections until ctx is done, then waits for them to close.
func (r *Responder) serveTCP(ctx context.Context, t *net.TCPListener) error {
	defer context.AfterFunc(ctx, func() { t.Close() })()
	var all sync.WaitGroup
	defer all.Wait()
	for {
		c, err := t.AcceptTCP()
		if err != nil {
			if ctx.Err() != nil || isClosed(err) {
				return nil
			}
			r.stats.AcceptFailures.Add(1)
			select {
			case <-ctx.Done():
			case <-time.After(acceptRetryDelay):
			}
			continue
		}
		peer := c.RemoteAddr().(*net.TCPAddr).AddrPort()
		from := netip.AddrPortFrom(peer.Addr().Unmap().WithZone(""), peer.Port())
		key := connLimitKey(from.Addr())
		if !r.connLimiter.acquire(key, &r.snap.Load().zones.limits) {
			r.stats.ConnectionsRefused.Add(1)
			c.Close()
			continue
		}
		r.stats.Connections.Add(1)
		all.Go(func() {
			defer r.connLimiter.release(key)
			r.serveConn(ctx, c, from)
		})
	}
}

// serveConn answers the queries on a connection in order. Answers to pipelined queries are flushed
// together.
func (r *Responder) serveConn(ctx context.Context, c net.Conn, from netip.AddrPort) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(shutdownGracePeriod, func() { c.Close() }) })()
	limits := r.snap.Load().zones.limits
	in, out := bufio.NewReaderSize(c, 2048), bufio.NewWriterSize(c, 4096)
	defer out.Flush()
	var raw, answer []byte
	for range limits.Queries {
		if in.Buffered() < 2 {
			if out.Flush() != nil {
				return
			}
		}
		// One deadline covers the whole query and its answer, so a client that sends or reads slowly
		// cannot extend it.
		if c.SetDeadline(time.Now().Add(limits.IdleTimeout)) != nil {
			return
		}
		var length [2]byte
		if _, err := io.ReadFull(in, length[:]); err != nil {
			return
		}
		n := int(binary.BigEndian.Uint16(length[:]))
		if n < headerBytes || n > tcpQueryMax {
			return // not a plausible query length
		}
		if in.Buffered() < n && out.Flush() != nil {
			return
		}
		if cap(raw) < n {
			raw = make([]byte, n)
		}
		raw = raw[:n]
		if _, err := io.ReadFull(in, raw); err != nil {
			return
		}
		answer = r.respond(append(answer[:0], 0, 0), raw, from, tcp)
		if len(answer) == 2 { // no response: the message was not a valid query
			return
		}
		binary.BigEndian.PutUint16(answer, uint16(len(answer)-2))
		if _, err := out.Write(answer); err != nil {
			return
		}
		if cap(answer) > answerBufferMax {
			answer = nil // do not keep a large buffer while idle
		}
	}
}
