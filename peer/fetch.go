package peer

// The asking side.

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cache"
	"edgecdn/cluster"
	"edgecdn/message"
	"edgecdn/relay"
)

// refusal is the reason why a node gave no response, or was not asked.
type refusal string

func (r refusal) Error() string { return "peer: refused: " + string(r) }

// originTimeout says that the origin did not answer the other node in time. Asking it again
// would double the client's wait and the origin's load.
type originTimeout struct{}

func (originTimeout) Error() string { return "peer: the origin did not answer the owner in time" }

// ProxyError returns the error type of RFC 9209 and the status for the client.
func (originTimeout) ProxyError() (string, int) { return refusedTimeout, http.StatusGatewayTimeout }

// Fetch implements cache.Peers.
func (p *Peers) Fetch(ctx context.Context, node string, q *cache.PeerRequest, early func(int, []message.Field), slow func()) (*cache.PeerResponse, error) {
	m, barrier, err := p.reserve(node)
	if err != nil {
		p.stats.Requests[resultOf(nil, err)].Add(1)
		return nil, err
	}
	cfg, start := p.cfg.Load(), time.Now()
	origin := cfg.Origins[q.Route.Origin]
	var late atomic.Bool
	hedge := time.AfterFunc(cfg.Timeout+m.roundTrips(q.Level), func() {
		late.Store(true)
		m.fail(start)
		slow()
	})
	interim := &httptrace.ClientTrace{Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
		hedge.Stop()
		if hint, ok := decodeHeader(http.Header(h)); ok && hint.Status < http.StatusOK {
			early(hint.Status, hint.Fields)
		}
		return nil
	}}
	// Twice the origin's timeout, so that the other node's own timeouts come first.
	t := p.newTransfer(httptrace.WithClientTrace(ctx, interim), m, 2*origin.Timeout)
	resp, err := t.roundTrip(m, encodeRequest(q, digest(q.Key, origin), barrier))
	hedge.Stop()
	if err != nil {
		_ = t.Close()
		p.log.Debug("no response from another node", "node", node, "host", q.Host, "err", err)
	}
	result := resultOf(resp, err)
	switch {
	case late.Load():
		result = resultSlow
	case ctx.Err() != nil:
		return resp, err // nobody wants it any more
	case result == resultError || result == resultBehind:
		m.fail(start)
	default:
		m.failures.Store(0)
	}
	p.stats.count(result, time.Since(start))
	return resp, err
}

// reserve takes a place for a request to a node, and returns the request's barrier.
func (p *Peers) reserve(node string) (*member, []byte, error) {
	m := p.view.Load().members[node]
	barrier, ok := p.hooks.Purges.Barrier()
	switch {
	case m == nil:
		return nil, nil, cluster.ErrNotLive
	case !ok:
		return nil, nil, refusal(refusedBehind)
	case m.fetches.Add(1) > fetchesMax:
		m.fetches.Add(-1)
		return nil, nil, refusal(refusedBusy)
	}
	return m, barrier, nil
}

func resultOf(resp *cache.PeerResponse, err error) result {
	reason, refused := errors.AsType[refusal](err)
	switch {
	case err == nil && resp.Hit:
		return resultHit
	case err == nil || errors.Is(err, originTimeout{}):
		return resultMiss
	case !refused:
		return resultError
	case reason == refusedBehind:
		return resultBehind
	case reason == refusedMismatch:
		return resultMismatch
	case reason == refusedBusy:
		return resultBusy
	}
	return resultRefused
}

func (s *Stats) count(r result, waited time.Duration) {
	bucket, _ := slices.BinarySearch(WaitBounds[:], waited)
	s.Requests[r].Add(1)
	s.Wait.Counts[bucket].Add(1)
	s.Wait.Sum.Add(int64(waited))
}

// transfer is one request to a node, and then the body of its answer. It fails when the node
// is no longer alive, or sends nothing for stall.
type transfer struct {
	ctx      context.Context
	stall    time.Duration
	body     *bufio.Reader
	received *atomic.Uint64
	end      func()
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
		if reason := status.Header.Get(fieldRefused); reason != refusedTimeout {
			return nil, refusal(reason)
		}
		return nil, originTimeout{}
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

func (t *transfer) Read(b []byte) (int, error) {
	n, err := t.body.Read(b)
	t.received.Add(uint64(n))
	return n, err
}

// Close gives the place back.
func (t *transfer) Close() error {
	t.end()
	return nil
}
