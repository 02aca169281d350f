package origin

// This file is a TLS server with few workers, for tests that run in a synctest bubble.

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"edgecdn/internal/listen"
)

// workerServer accepts every connection at once, as the kernel does, and leaves the handshake to a free worker.
type workerServer struct {
	t       *testing.T
	tls     *tls.Config
	workers chan struct{}
	// onProbe runs for the nth OPTIONS request, counted from 1, and reports whether the server answers it.
	onProbe func(n int) bool

	mu     sync.Mutex
	probes []string
}

// newWorkerServer returns a server that selects only these versions by name. Over HTTP/1.1, it answers after the
// duration in the request's query, and then closes the connection.
func newWorkerServer(t *testing.T, workers int, protocols ...string) *workerServer {
	public, private, _ := ed25519.GenerateKey(nil)
	certificate, err := x509.CreateCertificate(rand.Reader, new(x509.Certificate), new(x509.Certificate), public, private)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{NextProtos: protocols, SessionTicketsDisabled: true}
	config.Certificates = []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}
	return &workerServer{t: t, tls: config, workers: make(chan struct{}, workers), onProbe: func(int) bool { return true }}
}

func (s *workerServer) config() Config {
	return Config{URL: "https://192.0.2.1/base", Insecure: true, Sockets: &listen.Sockets{Simulated: s}}
}

func (s *workerServer) Open(listen.Key) (any, error) { return nil, os.ErrInvalid }

func (s *workerServer) Dialer(*net.Dialer) listen.DialFunc {
	return func(context.Context, string, string) (net.Conn, error) {
		sleep(time.Millisecond)
		near, far := bufferedPipe()
		context.AfterFunc(s.t.Context(), func() { far.Close() })
		go s.serve(tls.Server(far, s.tls))
		return near, nil
	}
}

// bufferedPipe is like net.Pipe, but a short write does not wait for the reader.
func bufferedPipe() (near, far net.Conn) {
	near, nearEnd := net.Pipe()
	far, farEnd := net.Pipe()
	forward := func(to, from net.Conn) {
		queue := make(chan []byte, 100)
		go func() {
			defer to.Close()
			for data := range queue {
				to.Write(data)
			}
		}()
		defer close(queue)
		for {
			data := make([]byte, 4096)
			n, err := from.Read(data)
			if err != nil {
				return
			}
			queue <- data[:n]
		}
	}
	go forward(nearEnd, farEnd)
	go forward(farEnd, nearEnd)
	return near, far
}

// work waits for a duration, or until the test ends.
func (s *workerServer) work(d time.Duration) {
	select {
	case <-time.After(d):
	case <-s.t.Context().Done():
	}
}

func (s *workerServer) serve(c *tls.Conn) {
	defer c.Close()
	select {
	case s.workers <- struct{}{}:
		defer func() { <-s.workers }()
	case <-s.t.Context().Done():
		return
	}
	if c.Handshake() != nil {
		return
	}
	if c.ConnectionState().NegotiatedProtocol == protocolH2 {
		s.serveH2(c)
		return
	}
	r, err := http.ReadRequest(bufio.NewReader(c))
	if err != nil || (r.Method == http.MethodOptions && !s.onProbe(s.addProbe(r))) {
		return
	}
	io.Copy(io.Discard, r.Body)
	duration, _ := time.ParseDuration(r.URL.RawQuery)
	s.work(duration)
	fmt.Fprint(c, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 8\r\n\r\nHTTP/1.1")
}

func (s *workerServer) addProbe(r *http.Request) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.probes = append(s.probes, r.Host+" "+r.RequestURI)
	return len(s.probes)
}

func (s *workerServer) seenProbes() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprint(s.probes)
}

// serveH2 returns when the connection has ended.
func (s *workerServer) serveH2(c *tls.Conn) {
	l := &sessionListener{conn: c, ended: make(chan struct{})}
	server := &http.Server{
		Handler:  http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.Proto) }),
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				close(l.ended)
			}
		},
	}
	server.Serve(l)
}

// sessionListener accepts one connection, and fails when that has ended.
type sessionListener struct {
	conn  net.Conn
	ended chan struct{}
}

func (l *sessionListener) Accept() (net.Conn, error) {
	if c := l.conn; c != nil {
		l.conn = nil
		return c, nil
	}
	<-l.ended
	return nil, net.ErrClosed
}

func (l *sessionListener) Close() error   { return nil }
func (l *sessionListener) Addr() net.Addr { return new(net.TCPAddr) }
