package server

import (
	"crypto/tls"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"

	"edgecdn/server/gate"
)

// queueClients connects clients to a server that is not accepting yet, and lets them wait in the accept
// queue.
func (e *edge) queueClients(count int, wait time.Duration) (clients []net.Conn) {
	for range count {
		c, err := net.Dial("tcp", e.httpsAddr)
		if err != nil {
			e.t.Fatal(err)
		}
		e.t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(testTimeout))
		clients = append(clients, c)
	}
	queued := time.Now()
	eventually(e.t, "the clients have waited", func() bool { return time.Since(queued) > wait })
	return clients
}

// keepOverloaded keeps a server overloaded until its next refusal over TCP, however slowly the test
// runs. The synctest bubble records the backlog with a time one hour in the future.
func (e *edge) keepOverloaded(t *testing.T) {
	ahead := time.Now().Add(time.Hour)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(ahead))
		for range 100 {
			if !e.gate.Connections.AdmitHandshake(time.Second) {
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Fatal("ten seconds of backlog are not overload")
	})
}

func TestQueuedBurstIsServed(t *testing.T) {
	if testing.Short() {
		t.Skip("waits in real time")
	}
	var clients []net.Conn
	e := start(t, setup{onListening: func(e *edge) { clients = e.queueClients(50, 600*time.Millisecond) }})
	for i, c := range clients {
		if err := tls.Client(c, &tls.Config{RootCAs: e.roots, ServerName: "localhost"}).Handshake(); err != nil {
			t.Fatalf("client %d: %v", i, err)
		}
	}
}

func TestOverloadRefusesQueuedAndQUICClients(t *testing.T) {
	var queued net.Conn
	e := start(t, setup{onListening: func(e *edge) {
		e.keepOverloaded(t)
		c, err := quic.DialAddr(t.Context(), e.httpsAddr, e.clientTLSConfig("h3"), &quic.Config{HandshakeIdleTimeout: testTimeout})
		if err == nil {
			_ = c.CloseWithError(0, "")
		}
		if refusal, ok := errors.AsType[*quic.TransportError](err); !ok || refusal.ErrorCode != quic.ConnectionRefused {
			t.Errorf("QUIC: %v, want CONNECTION_REFUSED", err)
		}
		queued = e.queueClients(1, 300*time.Millisecond)[0]
	}})
	if _, err := queued.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("TCP: %v, want a reset", err)
	}
	if n := e.gate.Stats().ConnectionsRefused[gate.Overloaded].Load(); n < 3 {
		t.Errorf("%d refusals are counted, want the first one, QUIC's and TCP's", n)
	}
	e.waitNoConnections()
}
