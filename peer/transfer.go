package peer

// transfer.go performs one request to another node and monitors the speed of its response.

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cache"
	"edgecdn/cluster"
	"edgecdn/relay"
)

const (
	// A body is slow if it takes slowBodyAfter longer than it would at bodyRateMin.
	slowBodyAfter = time.Second
	bodyRateMin   = 1 << 20 // bytes per second
	congestedFor  = 30 * time.Second
)

// transfer is one request to a node; it also serves as the response body. It fails if the node is no
// longer alive, or sends nothing for the duration stall.
type transfer struct {
	ctx      context.Context
	stall    time.Duration
	body     *bufio.Reader
	received *atomic.Uint64
	end      func()

	credit time.Duration       // how much longer reads may wait before the body is slow
	unread int64               // negative if the length is unknown
	slow   func(complete bool) // called after each read while credit is negative
}

// newTransfer returns a transfer that owns the slot taken by reserve.
func (p *Peers) newTransfer(ctx context.Context, m *member, stall time.Duration) *transfer {
	ctx, cancel := context.WithCancel(ctx)
	unwatch := context.AfterFunc(m.alive, cancel)
	t := &transfer{ctx: ctx, stall: stall, received: &p.stats.Received}
	t.end = sync.OnceFunc(func() {
		unwatch()
		cancel() // closes the connection unless the body was read to its end
		m.fetches.Add(-1)
	})
	return t
}

// roundTrip sends the request and waits for the start of the body. Until then no client has received
// anything, so falling back to the origin is still transparent.
func (t *transfer) roundTrip(m *member, header http.Header) (*cache.PeerResponse, error) {
	resp, err := m.client.Do(t.ctx, m.name, cluster.Request{Method: http.MethodGet, Header: header, HeaderTimeout: t.stall, StallTimeout: t.stall})
	if status, ok := errors.AsType[*cluster.StatusError](err); ok && status.Status == http.StatusConflict {
		return nil, refusalError(status.Header.Get(fieldRefused))
	}
	if err != nil {
		return nil, err
	}
	head, ok := decodeHeader(resp.Header)
	if !ok || head.Status < http.StatusOK {
		return nil, errMalformed
	}
	t.body = bufio.NewReader(resp.Body)
	if resp.Header.Get(fieldStream) == "true" {
		relay.AllowSilence(resp.Body)
	} else if _, err := t.body.Peek(1); err != nil && err != io.EOF {
		return nil, err
	}
	resp.StatusCode, resp.Body = head.Status, t
	return &cache.PeerResponse{PeerHeader: head, Message: resp}, nil
}

// watchSpeed arranges to skip a node that sends a cached body slowly. A slow miss may be the origin's
// fault, so it is requested again as a check, once the node has stored it.
func (p *Peers) watchSpeed(t *transfer, m *member, q *cache.PeerRequest, resp *cache.PeerResponse) {
	t.credit = max(slowBodyAfter, p.cfg.Load().Timeout) + 4*m.networkAllowance(q.Level) // TCP's slow start takes round trips
	t.unread = resp.Message.ContentLength
	t.slow = func(complete bool) {
		switch {
		case resp.Hit:
			if !m.congested.active() {
				p.log.Warn("a node is slow to send cached responses and is skipped as an owner", "node", m.name, "for", congestedFor.String())
			}
			m.congested.extend(congestedFor)
		case complete && resp.FreshFor > 0 && !m.speedChecked.active():
			m.speedChecked.extend(recheckLater)
			p.check(m, q, func(bool) {})
		}
	}
}

func (t *transfer) Read(b []byte) (int, error) {
	start := time.Now()
	n, err := t.body.Read(b)
	t.received.Add(uint64(n))
	t.unread -= int64(n)
	if t.credit += time.Duration(n)*time.Second/bodyRateMin - time.Since(start); t.credit < 0 {
		t.slow(err == io.EOF || t.unread == 0)
	}
	return n, err
}

// Close ends the transfer and releases its slot.
func (t *transfer) Close() error {
	t.end()
	return nil
}

// period is a flag that expires after a time. The zero value is inactive.
type period struct{ end atomic.Pointer[time.Time] }

func (p *period) extend(d time.Duration) { p.end.Store(new(time.Now().Add(d))) }

func (p *period) active() bool {
	end := p.end.Load()
	return end != nil && time.Until(*end) > 0
}
