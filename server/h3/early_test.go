package h3

import (
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quic-go/quic-go"

	"edgecdn/request/message"
)

// relay forwards datagrams between one client and a server. It holds back the server's datagrams until
// release is called, so that the handshake cannot complete.
type relay struct {
	clientSide, serverSide *net.UDPConn
	mu                     sync.Mutex
	client                 *net.UDPAddr
	heldDatagrams          [][]byte
	holdingDatagrams       bool
	done                   sync.WaitGroup
}

func newRelay(t *testing.T, server *net.UDPAddr) *relay {
	t.Helper()
	front, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	back, err := net.DialUDP("udp", nil, server)
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{clientSide: front, serverSide: back, holdingDatagrams: true}
	r.done.Go(func() {
		for buf := make([]byte, 2048); ; {
			n, from, err := front.ReadFromUDP(buf)
			if err != nil {
				return
			}
			r.mu.Lock()
			r.client = from
			r.mu.Unlock()
			_, _ = back.Write(buf[:n])
		}
	})
	r.done.Go(func() {
		for {
			buf := make([]byte, 2048)
			n, err := back.Read(buf)
			if err != nil {
				return
			}
			r.mu.Lock()
			if r.holdingDatagrams {
				r.heldDatagrams = append(r.heldDatagrams, buf[:n])
			} else {
				_, _ = front.WriteToUDP(buf[:n], r.client)
			}
			r.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		_ = front.Close()
		_ = back.Close()
		r.done.Wait()
	})
	return r
}

func (r *relay) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holdingDatagrams = false
	for _, b := range r.heldDatagrams {
		_, _ = r.clientSide.WriteToUDP(b, r.client)
	}
}

// sessionCache is a TLS session cache that signals each Put on sessionStored.
type sessionCache struct {
	tls.ClientSessionCache
	sessionStored chan struct{}
}

func newSessionCache() *sessionCache {
	return &sessionCache{tls.NewLRUClientSessionCache(1), make(chan struct{}, 100)}
}

func (c *sessionCache) Put(key string, s *tls.ClientSessionState) {
	c.ClientSessionCache.Put(key, s)
	c.sessionStored <- struct{}{}
}

// Cache hits are served in 0-RTT. Other requests get 425 until the handshake is complete (RFC 8470
// 5.1).
func TestEarlyData(t *testing.T) {
	var handled atomic.Int64
	e := start(t, setup{allow0RTT: true, handler: func(w http.ResponseWriter, r *http.Request) { handled.Add(1) }})
	config := e.tls()
	sessions := newSessionCache()
	config.ClientSessionCache = sessions
	first, err := quic.DialAddr(t.Context(), e.address.String(), config, nil)
	if err != nil {
		t.Fatal(err)
	}
	newRawConn(t, first).sendRequest(headersFrame(getFields("/1000")...)).response()
	wait(t, sessions.sessionStored)
	_ = first.CloseWithError(codeNoError, "")

	r := newRelay(t, e.address)
	q, err := quic.DialAddrEarly(t.Context(), r.clientSide.LocalAddr().String(), config, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = q.CloseWithError(codeNoError, "") }()
	c := newRawConn(t, q)
	hit := c.sendRequest(headersFrame(getFields("/1000")...))
	miss := c.sendRequest(headersFrame(getFields("/h/")...))
	unsafe := c.sendRequest(headersFrame(requestFields("POST", "/h/")...))
	eventually(t, "two requests refused", func() bool { return e.gate.Stats().Early.Load() == 2 })
	r.release()
	if resp := hit.response(); !strings.HasPrefix(resp.header["cache-status"], "edge; hit") || len(resp.body) != 1000 {
		t.Errorf("%+v", resp.header)
	}
	for _, s := range []*stream{miss, unsafe} {
		if resp := s.response(); resp.status() != "425" {
			t.Errorf("%+v", resp)
		}
	}
	if !q.ConnectionState().Used0RTT || handled.Load() != 0 {
		t.Errorf("0-RTT used: %v, handled %d", q.ConnectionState().Used0RTT, handled.Load())
	}
	c.wantAlive()
	if resp := c.sendRequest(headersFrame(getFields("/h/", message.Field{Name: "early-data", Value: "1"})...)).response(); resp.status() != "425" {
		t.Errorf("early at a proxy before us: %+v", resp)
	}
}

// 0-RTT is rejected unless it is enabled.
func TestNoEarlyData(t *testing.T) {
	e := start(t, setup{})
	config := e.tls()
	sessions := newSessionCache()
	config.ClientSessionCache = sessions
	for i := range 2 {
		q, err := quic.DialAddrEarly(t.Context(), e.address.String(), config, nil)
		if err != nil {
			t.Fatal(err)
		}
		newRawConn(t, q).wantAlive()
		if state := q.ConnectionState(); state.Used0RTT || i == 1 && !state.TLS.DidResume {
			t.Errorf("connection %d: 0-RTT %v, resumed %v", i, state.Used0RTT, state.TLS.DidResume)
		}
		if i == 0 {
			wait(t, sessions.sessionStored)
		}
		_ = q.CloseWithError(codeNoError, "")
	}
}
