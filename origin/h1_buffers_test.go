package origin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"edgecdn/internal/share"
	"edgecdn/origin/pool"
)

// recordedSocket is the count of one connection.
type recordedSocket struct {
	share.Socket // for the methods that origins do not call
	conn         share.Aborter

	mu                sync.Mutex
	holders           []share.Holder[string]
	isInUse, isClosed bool
	moved             atomic.Int64
}

func (s *recordedSocket) Begin(h share.Holder[string]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holders, s.isInUse = append(s.holders, h), true
}

func (s *recordedSocket) Move(bytes int) { s.moved.Add(int64(bytes)) }

func (s *recordedSocket) End() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isInUse = false
}

func (s *recordedSocket) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isClosed = true
}

func (m *windowMemory) NewSocket(_ syscall.RawConn, conn share.Aborter) share.Socket {
	s := &recordedSocket{conn: conn}
	m.sockets <- s
	return s
}

// socketFixture has an HTTP/1.1 origin. /endless sends until it fails, and /unread and /tunnel read only after release.
type socketFixture struct {
	*fixture
	sockets  chan *recordedSocket
	release  func()
	requests atomic.Int64
	tunneled chan int64 // the bytes that a tunnel has received
	failures chan error // of the origin's reads and writes
}

func newSocketFixture(t *testing.T) *socketFixture {
	released := make(chan struct{})
	f := &socketFixture{sockets: make(chan *recordedSocket, 8), tunneled: make(chan int64, 1), failures: make(chan error, 8), release: sync.OnceFunc(func() { close(released) })}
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
	t.Cleanup(server.Close)
	t.Cleanup(f.release)
	f.fixture = newFixture(t, Config{URL: server.URL, Retries: Retries{Max: new(2)}, Pool: pool.Config{Breaker: pool.Breaker{Consecutive: 1}}})
	f.CountWindowsIn(&windowMemory{sockets: f.sockets})
	return f
}

type endlessBody struct{}

func (endlessBody) Read(p []byte) (int, error) { return len(p), nil }

func (f *socketFixture) send(ctx context.Context, client int, method, target string, body io.Reader) (*http.Response, error) {
	r := f.request(ctx, method, target, body)
	r.RemoteAddr = windowClient(client).String()
	if body != nil {
		r.ContentLength = 1 << 40
	}
	return f.RoundTrip(r)
}

func (f *socketFixture) wantResponse(client int) {
	f.t.Helper()
	resp, err := f.send(f.t.Context(), client, http.MethodGet, "/", nil)
	if err != nil {
		f.t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
}

func TestSocketCountsTowardEachOfItsClients(t *testing.T) {
	f := newSocketFixture(t)
	var wanted []share.Holder[string]
	for client := range 2 {
		f.wantResponse(client)
		wanted = append(wanted, share.Holder[string]{Client: share.ClientHash(windowClient(client).Addr()), Group: "o"})
	}
	if s := <-f.sockets; !slices.Equal(s.holders, wanted) || s.isInUse || s.isClosed {
		t.Errorf("got %+v, want an idle socket that has had the holders %v", s, wanted)
	}
}

func TestResponseWhoseSocketOutgrowsItsShareIsEnded(t *testing.T) {
	f := newSocketFixture(t)
	resp, err := f.send(t.Context(), 1, http.MethodGet, "/endless", nil)
	if err != nil {
		t.Fatal(err)
	}
	s := <-f.sockets
	if _, err := io.CopyN(io.Discard, resp.Body, 100_000); err != nil || s.moved.Load() < 100_000-h1BufferSize {
		t.Errorf("got %v after %d reported bytes, want about 100,000", err, s.moved.Load())
	}
	s.conn.Abort()
	<-f.failures // the origin sees the end, although nobody reads
	if _, err := io.Copy(io.Discard, resp.Body); !errors.Is(err, share.ErrOverMemoryShare) {
		t.Errorf("got %v, want ErrOverMemoryShare", err)
	}
	resp.Body.Close()
	want(t, "whether the count has ended", s.isClosed, true)
	f.wantResponse(2) // the breaker is closed
}

// The kernel would keep the unsent part until the origin reads.
func TestEndedUploadLeavesNothingInItsSocket(t *testing.T) {
	for name, wantErr := range map[string]error{"for its share": share.ErrOverMemoryShare, "by its client": context.Canceled} {
		t.Run(name, func(t *testing.T) {
			f := newSocketFixture(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			result := make(chan error, 1)
			go func() {
				_, err := f.send(ctx, 1, http.MethodPut, "/unread", endlessBody{})
				result <- err
			}()
			s := <-f.sockets
			f.awaitShutWindow(s)
			if wantErr == context.Canceled {
				cancel()
			} else {
				s.conn.Abort()
			}
			if err := <-result; !errors.Is(err, wantErr) {
				t.Errorf("got %v, want %v", err, wantErr)
			}
			f.release()
			if err := <-f.failures; !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the origin got %v, want a reset", err)
			}
			f.wantResponse(2) // the breaker is closed
			want(t, "requests", f.requests.Load(), 2)
		})
	}
}

func (f *socketFixture) awaitShutWindow(s *recordedSocket) {
	eventually(f.t, "the origin's window is shut", func() bool {
		info := tcpInfo(s.conn.(shareAborter).conn.tcp)
		return f.requests.Load() == 1 && info.Notsent_bytes > 0 && info.Snd_wnd == 0
	})
}

func TestClosedTunnelDropsItsUnsentDataOnlyIfAWriteIsCut(t *testing.T) {
	for name, isCut := range map[string]bool{"closed during a write": true, "closed after its last write": false} {
		t.Run(name, func(t *testing.T) {
			f := newSocketFixture(t)
			r := f.request(t.Context(), http.MethodGet, "/tunnel", nil)
			r.Header = http.Header{"Upgrade": {"websocket"}, "Connection": {"Upgrade"}}
			resp, err := f.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			tunnel, s := resp.Body.(io.ReadWriteCloser), <-f.sockets
			var written int64
			if isCut {
				go tunnel.Write(make([]byte, 64<<20))
				f.awaitShutWindow(s)
			}
			for !isCut && tcpInfo(s.conn.(shareAborter).conn.tcp).Notsent_bytes < 32<<10 {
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
