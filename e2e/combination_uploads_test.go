package e2e

// A part of the combination test's rounds about memory: request bodies that wait for their origin.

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

const stalledUploadPath = "/stalled.Service/Call"

// uploadKind says where a body waits.
type uploadKind struct {
	clientProtocol, originProtocol, contentType string
	bytes                                       int // fills the buffers on its way
}

var (
	callsOverHTTP3 = uploadKind{"h3", "h2", "application/grpc", 700 << 10}      // in quic-go
	plainUploads   = uploadKind{"h1", "http/1.1", "application/x-tar", 2 << 20} // in the kernel
)

// stalledUploads is a service that reads nothing until resume.
type stalledUploads struct {
	uploadKind
	site     *comboSite
	body     []byte       // one gRPC message
	begun    atomic.Int64 // requests that have reached the service
	resumed  context.Context
	endPause context.CancelFunc
	clients  sync.WaitGroup

	succeeded, failed atomic.Int64 // as the clients see it
}

// newStalledUploads adds the service to a site, with an origin of its own.
func newStalledUploads(site *comboSite, kind uploadKind) *stalledUploads {
	t := site.round.t
	u := &stalledUploads{uploadKind: kind, site: site, body: make([]byte, 5+kind.bytes)}
	binary.BigEndian.PutUint32(u.body[1:], uint32(kind.bytes))
	must(rand.NewChaCha8([32]byte{}).Read(u.body[5:]))
	u.resumed, u.endPause = context.WithCancel(t.Context())
	server := httptest.NewUnstartedServer(http.HandlerFunc(u.serve))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Config.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10, MaxReadFrameSize: 16 << 10}
	server.Start()
	t.Cleanup(server.Close)
	origin := yamlBlock{"protocol": kind.originProtocol, "dial_timeout": waitTimeout.String()}
	origin.add(`url: %q, stall_timeout: 1h, header_timeout: 1h`, server.URL)
	site.configurePath(false, stalledUploadPath, "origin: "+site.addOrigin("uploads", origin))
	return u
}

func (u *stalledUploads) serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", u.contentType)
	if r.ProtoMajor == 2 {
		sendPart(w, "") // makes the call long-lived
	}
	u.begun.Add(1)
	<-u.resumed.Done()
	got, err := io.ReadAll(r.Body)
	if !bytes.HasPrefix(u.body, got) || (err == nil && len(got) < len(u.body)) {
		u.site.round.t.Errorf("the service got %d wrong or incomplete bytes and the error %v", len(got), err)
	}
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	w.Write(receiptMessage)
}

// receiptMessage is an empty gRPC message.
var receiptMessage = make([]byte, 5)

// start opens a request on a connection of its own. Most of its body follows once it has received from turns.
func (u *stalledUploads) start(visitor *comboVisitor, turns <-chan struct{}) {
	const startBytes = 8 << 10 // makes each client send its header
	r := u.site.round
	client := newClientFrom(r.t, r.nodes[0].node, u.clientProtocol, net.ParseIP(visitor.address))
	client.Timeout = 0
	body, sender := io.Pipe()
	req := client.request(r.t, http.MethodPost, stalledUploadPath, body).WithContext(r.t.Context())
	req.Host = u.site.hostname()
	req.Header = http.Header{"Content-Type": {u.contentType}, "Te": {"trailers"}}
	u.clients.Go(func() {
		defer sender.Close()
		_, _ = sender.Write(u.body[:startBytes]) // the response shows a failure
		select {
		case <-turns:
		case <-u.resumed.Done():
		}
		_, _ = sender.Write(u.body[startBytes:])
	})
	u.clients.Go(func() {
		defer body.Close()
		if got, err := client.tryDo(req); err == nil && got.body == string(receiptMessage) {
			u.succeeded.Add(1)
		} else {
			u.failed.Add(1)
		}
	})
}

// outgrowShare opens requests, and only then lets their bodies fill the buffers, until the node ends a request. It calls
// meanwhile while the buffers are full. All requests that the node has not ended must then succeed.
func (u *stalledUploads) outgrowShare(meanwhile func()) {
	const count = 160 // their buffers count for more memory than the node has
	r := u.site.round
	defer u.resume()
	before := r.endedTransfers()
	turns := make(chan struct{}, count)
	for i := range count {
		u.start(r.oracle.visitors[3+i%5], turns) // the first three visitors are the neighbour's
		if started := int64(i + 1); started%20 == 0 {
			eventually(r.t, "the service has got all requests", func() bool { return u.begun.Load() == started })
		}
	}
	r.fillBuffers(turns, count, u.uploadKind == plainUploads)
	meanwhile()
	u.resume()
	ended, failed := r.endedTransfers()-before, u.failed.Load()
	if failed > ended || (failed == 0 && ended > 0) || u.succeeded.Load() == 0 {
		r.t.Errorf("%d uploads failed and %d succeeded, want only the %d ended ones to fail", failed, u.succeeded.Load(), ended)
	}
}

// resume lets the service read, and waits for the end of all requests.
func (u *stalledUploads) resume() {
	u.endPause()
	u.clients.Wait()
}
