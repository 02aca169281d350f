package origin

// resend_test.go checks that a POST is sent again exactly if the origin has not processed it.

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/sys/unix"
)

// closingOrigin is an HTTP/1.1 origin that answers with the size of the request's body.
type closingOrigin struct {
	*fixture
	first     net.Conn // the origin's side of an idle connection
	ours      *h1Conn  // edge's side
	posts     atomic.Int64
	onRequest atomic.Pointer[func()]
}

func startClosingOrigin(t *testing.T, secure bool, serverHeader string) *closingOrigin {
	o := new(closingOrigin)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		size, _ := io.Copy(io.Discard, r.Body)
		if r.Method == http.MethodPost {
			o.posts.Add(1)
		}
		if act := o.onRequest.Load(); act != nil {
			(*act)()
		}
		w.Header().Set("Server", serverHeader)
		fmt.Fprint(w, size)
	}))
	var config net.ListenConfig
	config.SetMultipathTCP(false) // such a socket would refuse a filter
	listener, err := config.Listen(t.Context(), "tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server.Listener.Close()
	server.Listener = listener
	accepted := make(chan net.Conn, 8)
	server.Config.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateNew {
			accepted <- c
		}
	}
	cfg := Config{Retries: Retries{Max: new(1)}}
	if secure {
		server.StartTLS()
		cfg.CA = writeCAFile(t, server)
	} else {
		server.Start()
	}
	t.Cleanup(server.Close)
	cfg.URL = server.URL
	o.fixture = newFixture(t, cfg)
	o.get("/")
	o.first = receive(t, "a connection", accepted)
	p := &o.upstreamOf("o").endpoints.get(listener.Addr().String()).h1.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	o.ours = p.idle[0]
	return o
}

func (o *closingOrigin) firstSocket() *net.TCPConn {
	if secure, ok := o.first.(*tls.Conn); ok {
		return secure.NetConn().(*net.TCPConn)
	}
	return o.first.(*net.TCPConn)
}

// postInFlight sends a POST, and keeps it from the origin until the filter is detached from the returned socket.
func (o *closingOrigin) postInFlight(size int) (socket int, answer chan string) {
	raw, err := o.firstSocket().SyscallConn()
	o.check(err)
	o.check(raw.Control(func(fd uintptr) { socket, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) }))
	o.check(err)
	o.t.Cleanup(func() { unix.Close(socket) })
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	o.check(unix.SetsockoptSockFprog(socket, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll))
	answer = make(chan string, 1)
	go func() { answer <- o.postTo("a.example.com", size) }()
	eventually(o.t, "the request is under way", func() bool { return tcpInfo(o.ours.tcp).Unacked > 0 })
	return socket, answer
}

// shutDownAndDeliver ends one or both directions of the socket of postInFlight, and then lets the POST arrive.
func (o *closingOrigin) shutDownAndDeliver(socket, how int) {
	o.check(unix.Shutdown(socket, how))
	o.check(unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0))
}

func (o *closingOrigin) check(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func forEachClosingOrigin(t *testing.T, test func(t *testing.T, o *closingOrigin, size int)) {
	for _, secure := range []bool{false, true} {
		for _, size := range []int{0, 3, 8000, 400000} {
			t.Run(fmt.Sprint("TLS ", secure, ", size ", size), func(t *testing.T) {
				test(t, startClosingOrigin(t, secure, "nginx"), size)
			})
		}
	}
}

func TestPostThatCrossesTheOriginsCloseIsResent(t *testing.T) {
	forEachClosingOrigin(t, func(t *testing.T, o *closingOrigin, size int) {
		socket, answer := o.postInFlight(size)
		o.first.Close() // the socket stays open, but TLS says goodbye
		o.shutDownAndDeliver(socket, unix.SHUT_RDWR)
		want(t, "response", receive(t, "an answer", answer), fmt.Sprint("200 ", size))
		want(t, "times processed", o.posts.Load(), 1)
	})
}

func TestPostThatAnOriginTakesAfterItsCloseIsNotResent(t *testing.T) {
	forEachClosingOrigin(t, func(t *testing.T, o *closingOrigin, size int) {
		socket, answer := o.postInFlight(size)
		o.shutDownAndDeliver(socket, unix.SHUT_WR)
		if got := receive(t, "an answer", answer); !strings.Contains(got, string(KindTerminated)) {
			t.Errorf("got %q, want %s", got, KindTerminated)
		}
		eventually(t, "the POST is processed once", func() bool { return o.posts.Load() == 1 })
	})
}

func TestPostThatNeverArrivesIsResent(t *testing.T) {
	o := startClosingOrigin(t, false, "nginx")
	socket, answer := o.postInFlight(3)
	o.check(unix.Shutdown(socket, unix.SHUT_WR))
	want(t, "response", receive(t, "an answer", answer), "200 3")
	want(t, "times processed", o.posts.Load(), 1)
}

// Gateways pass the Server header on, so it does not say who holds the connection.
func TestHalfCloseProvesNothingWhateverTheServerIsCalled(t *testing.T) {
	for _, server := range []string{"Apache/2.4.62 (Debian)", "nginx", ""} {
		o := startClosingOrigin(t, false, server)
		o.check(o.firstSocket().CloseWrite())
		o.ours.abort() // forbids waiting
		want(t, "crossed the close of "+server, o.ours.hasCrossedClose(o.ours.bytesSent()), false)
	}
}

// If a write has taken the error, a reset reads like a close.
func TestResetIsNotTakenForAClose(t *testing.T) {
	o := startClosingOrigin(t, false, "Apache")
	o.check(o.firstSocket().SetLinger(0))
	o.first.Close()
	eventually(t, "the reset arrives", func() bool { return tcpInfo(o.ours.tcp).State == unix.BPF_TCP_CLOSE })
	want(t, "crossed a close", o.ours.hasCrossedClose(o.ours.bytesSent()), false)
}

func TestPostThatHasArrivedIsNotResent(t *testing.T) {
	for name, linger := range map[string]int{"close": -1, "reset": 0} {
		t.Run(name, func(t *testing.T) {
			forEachClosingOrigin(t, func(t *testing.T, o *closingOrigin, size int) {
				o.onRequest.Store(new(func() {
					o.firstSocket().SetLinger(linger)
					o.firstSocket().Close()
				}))
				if got := o.postTo("a.example.com", size); !strings.Contains(got, string(KindTerminated)) {
					t.Errorf("got %q, want %s", got, KindTerminated)
				}
				want(t, "times processed", o.posts.Load(), 1)
			})
		})
	}
}

// refusingOrigin offers both versions. It calls refuse after the first request of its first HTTP/2 connection, and
// answers all others with their version and the size of their body.
func refusingOrigin(t *testing.T, refuse func(*http2.Framer) error) Config {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		size, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, r.Proto, " ", size)
	}))
	var refused atomic.Bool
	serve := func(s *http.Server, c *tls.Conn, h http.Handler) { // errors only mean that the client has gone
		if refused.Swap(true) {
			//lint:ignore SA1019 net/http cannot serve one connection that another server has accepted.
			new(http2.Server).ServeConn(c, &http2.ServeConnOpts{BaseConfig: s, Handler: h})
			return
		}
		_, _ = io.CopyN(io.Discard, c, int64(len(http2.ClientPreface)))
		framer := http2.NewFramer(c, c)
		_ = framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30})
		_ = framer.WriteWindowUpdate(0, 1<<30)
		for f, err := framer.ReadFrame(); err == nil && !endsFirstStream(f.Header()); {
			f, err = framer.ReadFrame()
		}
		_ = refuse(framer)
		_ = c.CloseWrite()
		_, _ = io.Copy(io.Discard, c)
	}
	server.Config.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){protocolH2: serve}
	server.TLS = &tls.Config{NextProtos: []string{protocolH2, protocolH1}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return Config{URL: server.URL, CA: writeCAFile(t, server), Retries: Retries{Max: new(1)}}
}

func endsFirstStream(h http2.FrameHeader) bool {
	return h.StreamID == 1 && h.Flags.Has(http2.FlagDataEndStream)
}

// postMessages sends a body that prefers HTTP/2, and returns the response's body or the error.
func (f *fixture) postMessages(size int) string {
	body := io.MultiReader(bytes.NewReader(make([]byte, size))) // its end takes another read
	r := f.request(f.t.Context(), "POST", "/", body)
	r.ContentLength = int64(size)
	r.Header.Set("Content-Type", "application/connect+proto")
	resp, err := f.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return string(text)
}

func TestPostThatAGoAwayExcludesIsResent(t *testing.T) {
	for _, size := range []int{2000, 8000, readAheadMax} {
		cfg := refusingOrigin(t, func(f *http2.Framer) error { return f.WriteGoAway(0, http2.ErrCodeNo, nil) })
		cfg.Protocol = protocolH2
		f := newFixture(t, cfg)
		want(t, "response", f.postMessages(size), fmt.Sprint("HTTP/2.0 ", size))
		eventually(t, "the body is released", func() bool { return f.upstreamOf("o").readAheadTotal.Load() == 0 })
	}
}

func TestPostThatAGoAwayCoversIsNotResent(t *testing.T) {
	for _, code := range []http2.ErrCode{http2.ErrCodeNo, http2.ErrCodeRefusedStream, http2.ErrCodeHTTP11Required} {
		f := newFixture(t, refusingOrigin(t, func(f *http2.Framer) error { return f.WriteGoAway(1, code, nil) }))
		if got := f.postMessages(2000); !strings.Contains(got, string(KindTerminated)) {
			t.Errorf("%v: got %q, want %s", code, got, KindTerminated)
		}
	}
}

func TestOriginThatAsksForHTTP1GetsIt(t *testing.T) {
	refuse := func(f *http2.Framer) error { return f.WriteRSTStream(1, http2.ErrCodeHTTP11Required) }
	for _, size := range []int{3, 8000} {
		f := newFixture(t, refusingOrigin(t, refuse))
		want(t, "response", f.postMessages(size), fmt.Sprint("HTTP/1.1 ", size))
	}
}
