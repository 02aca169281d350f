package origin

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"edgecdn/internal/grant"
	"edgecdn/origin/pool"
)

// socketFixture has an HTTP/1.1 origin. /endless sends until it fails, and /unread and /tunnel read only after release.
type socketFixture struct {
	*fixture
	address  string
	release  func()
	requests atomic.Int64
	tunneled chan int64 // the bytes that a tunnel has received
	failures chan error // of the origin's reads and writes
}

func newSocketFixture(t *testing.T) *socketFixture {
	released := make(chan struct{})
	f := &socketFixture{tunneled: make(chan int64, 1), failures: make(chan error, 8), release: sync.OnceFunc(func() { close(released) })}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.requests.Add(1)
		var err error
		switch r.URL.Path {
		case "/endless":
			_, err = io.Copy(w, endlessBody{})
		case "/tunnel":
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")
			<-released
			var n int64
			n, err = io.Copy(io.Discard, conn)
			f.tunneled <- n
		case "/unread":
			<-released
			_, err = io.Copy(io.Discard, r.Body)
		}
		if err != nil {
			f.failures <- err
		}
	}))
	f.address = server.Listener.Addr().String()
	t.Cleanup(server.Close)
	t.Cleanup(f.release)
	f.fixture = newFixture(t, Config{URL: server.URL, Retries: Retries{Max: new(2)}, Pool: pool.Config{Breaker: pool.Breaker{Consecutive: 1}}})
	return f
}

type endlessBody struct{}

func (endlessBody) Read(p []byte) (int, error) { return len(p), nil }

func (f *socketFixture) wantResponse() {
	f.t.Helper()
	resp, err := f.RoundTrip(f.request(f.t.Context(), http.MethodGet, "/", nil))
	if err != nil {
		f.t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
}

func TestLargeResponseGetsAGrantUntilItsConnectionCloses(t *testing.T) {
	if !grant.CanLockBuffers() {
		t.Skip("SKIPPED: the kernel lacks SO_BUF_LOCK")
	}
	f := newSocketFixture(t)
	f.wantResponse()
	want(t, "the promise after a small response", f.grants.Load().Promised("o"), 0)
	resp, err := f.RoundTrip(f.request(t.Context(), http.MethodGet, "/endless", nil))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "a grant is made", func() bool {
		_, _ = io.CopyN(io.Discard, resp.Body, 1<<20)
		return f.grants.Load().Promised("o") > 0
	})
	resp.Body.Close()
	eventually(t, "the grant ends", func() bool { return f.grants.Load().Promised("o") == 0 })
}

// The kernel would keep the unsent part until the origin reads.
func TestEndedUploadLeavesNothingInItsSocket(t *testing.T) {
	f := newSocketFixture(t)
	conn := f.idleConn()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		r := f.request(ctx, http.MethodPut, "/unread", endlessBody{})
		r.ContentLength = 1 << 40
		_, err := f.RoundTrip(r)
		result <- err
	}()
	f.awaitShutWindow(conn)
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the cancellation", err)
	}
	f.release()
	if err := <-f.failures; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the origin got %v, want a reset", err)
	}
	f.wantResponse() // the breaker is closed
	want(t, "requests", f.requests.Load(), 3)
}

// idleConn sends a request, and returns the connection that the next one will get.
func (f *socketFixture) idleConn() net.Conn {
	f.wantResponse()
	p := &f.upstreamOf("o").endpoints.get(f.address).h1.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.idle[0].tcp
}

func (f *socketFixture) awaitShutWindow(conn net.Conn) {
	eventually(f.t, "the origin's window is shut", func() bool {
		info := tcpInfo(conn)
		return f.requests.Load() == 2 && info.Notsent_bytes > 0 && info.Snd_wnd == 0
	})
}

func TestClosedTunnelDropsItsUnsentDataOnlyIfAWriteIsCut(t *testing.T) {
	for name, isCut := range map[string]bool{"closed during a write": true, "closed after its last write": false} {
		t.Run(name, func(t *testing.T) {
			f := newSocketFixture(t)
			conn := f.idleConn()
			r := f.request(t.Context(), http.MethodGet, "/tunnel", nil)
			r.Header = http.Header{"Upgrade": {"websocket"}, "Connection": {"Upgrade"}}
			resp, err := f.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			tunnel := resp.Body.(io.ReadWriteCloser)
			var written int64
			if isCut {
				go tunnel.Write(make([]byte, 64<<20))
				f.awaitShutWindow(conn)
			}
			for !isCut && tcpInfo(conn).Notsent_bytes < 32<<10 {
				n, _ := tunnel.Write(make([]byte, 4<<10))
				written += int64(n)
			}
			tunnel.Close()
			f.release()
			if got := <-f.tunneled; !isCut && got != written {
				t.Errorf("the origin got %d bytes, want all %d", got, written)
			}
			if isCut {
				want(t, "whether the origin got a reset", errors.Is(<-f.failures, syscall.ECONNRESET), true)
			}
		})
	}
}
