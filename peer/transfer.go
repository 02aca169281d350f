package peer

// One request to another node, and the speed at which its response arrives.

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

// transfer is one request to a node, and then the body of its response. It fails when the node
// is no longer alive, or sends nothing for stall.
type transfer struct {
	ctx      context.Context
	stall    time.Duration
	body     *bufio.Reader
	received *atomic.Uint64
	end      func()

	credit time.Duration       // how much longer reads may wait before the body is slow
	unread int64               // negative if the length is unknown
	slow   func(complete bool) // called after each read from then on
}

// newTransfer takes over the place that reserve has taken.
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

// roundTrip returns once the body has begun. Before that no client has been sent anything, so
// the origin can still take over unnoticed.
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

// watchSpeed skips a node that sends a stored body slowly. A slow miss may be the origin's
// doing, so its body is requested once more when the node has stored it.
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

// Close gives the place back.
func (t *transfer) Close() error {
	t.end()
	return nil
}

// period is a state that ends by itself. The zero value is inactive.
type period struct{ end atomic.Pointer[time.Time] }

func (p *period) extend(d time.Duration) { p.end.Store(new(time.Now().Add(d))) }

func (p *period) active() bool {
	end := p.end.Load()
	return end != nil && time.Until(*end) > 0
}
