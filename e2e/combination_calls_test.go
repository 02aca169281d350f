package e2e

// A part of the combination test's round "shares of memory": gRPC calls over HTTP/3 whose messages wait in quic-go.

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
)

const (
	stalledCallPath = "/stalled.Service/Call"
	// stalledMessageBytes fills the windows of the origin and of edge.
	stalledMessageBytes = 700 << 10
)

// stalledCalls is a gRPC service that reads nothing until resume.
type stalledCalls struct {
	site     *comboSite
	message  []byte
	begun    atomic.Int64 // calls that the service has answered with a header
	resumed  context.Context
	endPause context.CancelFunc
	calls    sync.WaitGroup

	succeeded, failed atomic.Int64 // as the clients see it
}

// newStalledCalls adds the service to a site, with an origin of its own.
func newStalledCalls(site *comboSite) *stalledCalls {
	t := site.round.t
	c := &stalledCalls{site: site, message: make([]byte, 5+stalledMessageBytes)}
	binary.BigEndian.PutUint32(c.message[1:], stalledMessageBytes)
	must(rand.NewChaCha8([32]byte{}).Read(c.message[5:]))
	c.resumed, c.endPause = context.WithCancel(t.Context())
	server := httptest.NewUnstartedServer(http.HandlerFunc(c.serve))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Config.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10, MaxReadFrameSize: 16 << 10}
	server.Start()
	t.Cleanup(server.Close)
	origin := yamlBlock{"protocol": "h2", "dial_timeout": waitTimeout.String()}.add(`url: %q, stall_timeout: 1h`, server.URL)
	site.configurePath(false, stalledCallPath, "origin: "+site.addOrigin("calls", origin))
	return c
}

func (c *stalledCalls) serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/grpc")
	sendPart(w, "")
	c.begun.Add(1)
	<-c.resumed.Done()
	got, err := io.ReadAll(r.Body)
	if !bytes.HasPrefix(c.message, got) || (err == nil && len(got) < len(c.message)) {
		c.site.round.t.Errorf("the service got %d wrong or incomplete bytes and the error %v", len(got), err)
	}
	if err == nil {
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	}
}

// start opens a call on a connection of its own. The call sends its message once it has received from turns.
func (c *stalledCalls) start(visitor *comboVisitor, turns <-chan struct{}) {
	r := c.site.round
	client := newClientFrom(r.t, r.nodes[0].node, "h3", net.ParseIP(visitor.address))
	client.Timeout = 0
	body, sender := io.Pipe()
	req := client.request(r.t, http.MethodPost, stalledCallPath, body).WithContext(r.t.Context())
	req.Host = c.site.hostname()
	req.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	c.calls.Go(func() {
		defer sender.Close()
		select {
		case <-turns:
		case <-c.resumed.Done():
		}
		_, _ = sender.Write(c.message) // the response shows a failure
	})
	c.calls.Go(func() {
		defer body.Close()
		if got, err := client.tryDo(req); err == nil && got.Trailer.Get("Grpc-Status") == "0" {
			c.succeeded.Add(1)
		} else {
			c.failed.Add(1)
		}
	})
}

// outgrowShare opens calls, and only then lets them fill their windows, until the node ends a call. It calls meanwhile
// while the windows are full. All calls that the node has not ended must then succeed.
func (c *stalledCalls) outgrowShare(meanwhile func()) {
	const count, batch = 160, 5 // their windows count for more memory than the node has
	r := c.site.round
	defer c.resume()
	ended := func() int64 { return int64(metricSum(r.t, r.nodes[0].node, "edge_memory_transfers_ended_total")) }
	before := ended()
	turns := make(chan struct{}, count)
	for i := range count {
		c.start(r.oracle.visitors[3+i%5], turns) // the first three visitors are the neighbour's
		if started := int64(i + 1); started%20 == 0 {
			eventually(r.t, "the service has begun all calls", func() bool { return c.begun.Load() == started })
		}
	}
	for sent := 0; sent < count && ended() == before; sent += batch {
		for range batch {
			turns <- struct{}{}
		}
	}
	eventually(r.t, "a call is ended for its share", func() bool { return ended() > before })
	meanwhile()
	c.resume()
	if failed := c.failed.Load(); failed != ended()-before || c.succeeded.Load() == 0 {
		r.t.Errorf("%d calls failed and %d succeeded, want only the %d ended calls to fail", failed, c.succeeded.Load(), ended()-before)
	}
}

// resume lets the service read, and waits for the end of all calls.
func (c *stalledCalls) resume() {
	c.endPause()
	c.calls.Wait()
}
