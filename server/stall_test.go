package server

// stall_test.go checks that stalled clients are disconnected and slow ones are not.

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"edgecdn/request/message"
	"edgecdn/server/wiretest"
)

func stallConfig(stall time.Duration) Config {
	return Config{Limits: Limits{StallTimeout: stall, MinRate: 1}}
}

// If the client reads nothing, writing an endless response fails.
func TestStalledDownloadsAreAborted(t *testing.T) {
	failed, begun := make(chan error, 1), make(chan struct{})
	e := start(t, setup{config: stallConfig(300 * time.Millisecond), handler: func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		select {
		case <-begun: // a reset would discard an unread header
		case <-r.Context().Done():
		}
		block := make([]byte, 256<<10)
		for {
			if _, err := w.Write(block); err != nil {
				failed <- err
				return
			}
		}
	}})
	e.forEachProtocol(t, func(t *testing.T, c *client) {
		resp, err := c.Get(c.baseURL + "/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		begun <- struct{}{}
		select {
		case <-failed:
		case <-time.After(testTimeout):
			t.Fatal("the handler still writes")
		}
		if _, err := io.Copy(io.Discard, resp.Body); err == nil {
			t.Error("the response ended cleanly")
		}
	})
}

// A client that keeps reading slowly can take much longer than the stall timeout.
func TestSlowClientsAreServed(t *testing.T) {
	if testing.Short() {
		t.Skip("waits in real time")
	}
	const size = 16 << 20
	wiretest.RetryIfPaused(t, 700*time.Millisecond, func(stall time.Duration) error {
		e := start(t, setup{config: stallConfig(stall), handler: func(w http.ResponseWriter, r *http.Request) {
			block := make([]byte, 256<<10)
			for range size / len(block) {
				if _, err := w.Write(block); err != nil {
					return
				}
			}
		}})
		return e.eachConcurrently(func(c *client) error { return c.readSlowly(size, stall/14) })
	})
}

// readSlowly reads a response of size bytes, one block per interval.
func (c *client) readSlowly(size int, every time.Duration) error {
	resp, err := c.Get(c.baseURL + "/")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	tick := time.NewTicker(every)
	defer tick.Stop()
	buffer := make([]byte, 256<<10)
	got, begun := 0, time.Now()
	for err == nil {
		<-tick.C
		var n int
		n, err = io.ReadFull(resp.Body, buffer)
		got += n
	}
	if err != io.EOF || got != size {
		return fmt.Errorf("%s: %d bytes of %d after %v: %w", c.name, got, size, time.Since(begun), err)
	}
	return nil
}

// expectBody sends a request over every protocol, and returns an error unless each response body is
// want.
func (e *edge) expectBody(want string, request func(c *client) *http.Request) error {
	return e.eachConcurrently(func(c *client) error {
		body, err := c.fetch(request(c))
		if err == nil && body != want {
			err = fmt.Errorf("%s: %q", c.name, body)
		}
		return err
	})
}

// An event stream may be idle for longer than the stall timeout.
func TestIdleOriginIsNotAStall(t *testing.T) {
	wiretest.RetryIfPaused(t, 200*time.Millisecond, func(stall time.Duration) error {
		e := start(t, setup{config: stallConfig(stall), handler: func(w http.ResponseWriter, r *http.Request) {
			for i := range 3 {
				fmt.Fprintf(w, "event %d\n", i)
				w.(http.Flusher).Flush()
				silence := time.NewTimer(4 * stall)
				select {
				case <-silence.C:
				case <-r.Context().Done():
					silence.Stop()
					panic(http.ErrAbortHandler)
				}
			}
			_, _ = io.WriteString(w, "end")
		}})
		return e.expectBody("event 0\nevent 1\nevent 2\nend", func(c *client) *http.Request { return c.request(t, "GET", "/", nil) })
	})
}

// Keep-alive probes keep a silent response open beyond the client's idle timeout.
func TestOpenStreamKeepsIdleQUICConnectionAlive(t *testing.T) {
	if testing.Short() {
		t.Skip("waits in real time")
	}
	t.Parallel()
	const idle = 5 * time.Second // quic-go's minimum for a peer's idle timeout
	e := start(t, setup{handler: func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		silence := time.NewTimer(idle + 2*time.Second)
		defer silence.Stop()
		select {
		case <-silence.C:
		case <-r.Context().Done():
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, "late")
	}})
	c := e.h3()
	c.Transport.(*http3.Transport).QUICConfig = &quic.Config{MaxIdleTimeout: idle}
	if _, body := c.get(t, "/"); body != "late" {
		t.Errorf("%q", body)
	}
}

func TestStalledUploadsAreAborted(t *testing.T) {
	result := make(chan error, 1)
	e := start(t, setup{config: stallConfig(300 * time.Millisecond), handler: func(w http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		result <- err
	}})
	e.forEachProtocol(t, func(t *testing.T, c *client) {
		from, to := io.Pipe()
		go func() {
			resp, err := c.Do(c.request(t, "POST", "/", from))
			if err == nil {
				_ = resp.Body.Close()
			}
			_ = from.CloseWithError(errors.New("answered"))
		}()
		_, _ = io.WriteString(to, "some") // fails if the request is already aborted
		select {
		case err := <-result:
			if err == nil {
				t.Error("the body ended cleanly")
			}
		case <-time.After(testTimeout):
			t.Error("the handler still reads")
		}
		_ = to.Close()
	})
	if n := e.Stats().Gate.Stalled.Load(); n < 4 {
		t.Errorf("%d stalls counted, want 4", n)
	}
}

func TestSlowUploadsArrive(t *testing.T) {
	wiretest.RetryIfPaused(t, 500*time.Millisecond, func(stall time.Duration) error {
		e := start(t, setup{config: stallConfig(stall), handler: func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			fmt.Fprintf(w, "%s %v", body, err)
		}})
		return e.expectBody(strings.Repeat(".", 15)+" <nil>", func(c *client) *http.Request {
			from, to := io.Pipe()
			go func() {
				tick := time.NewTicker(stall / 5)
				defer tick.Stop()
				for range 15 {
					<-tick.C
					_, _ = io.WriteString(to, ".")
				}
				_ = to.Close()
			}()
			return c.request(t, "POST", "/", from)
		})
	})
}

// The stall timeout of an upload does not run while the handler is not reading.
func TestBusyHandlerIsNotAStall(t *testing.T) {
	wiretest.RetryIfPaused(t, 200*time.Millisecond, func(stall time.Duration) error {
		reading := map[string]chan struct{}{}
		e := start(t, setup{config: stallConfig(stall), handler: func(w http.ResponseWriter, r *http.Request) {
			first := make([]byte, 4)
			_, err := io.ReadFull(r.Body, first)
			busy := time.NewTimer(3 * stall)
			<-busy.C
			close(reading[r.URL.Path])
			rest, err2 := io.ReadAll(r.Body)
			fmt.Fprintf(w, "%s%s %v %v", first, rest, err, err2)
		}})
		paths := map[string]string{}
		for i, name := range []string{"h1", "h1 over TLS", "h2", "h3"} {
			paths[name] = fmt.Sprint("/", i)
			reading[paths[name]] = make(chan struct{})
		}
		return e.expectBody("somemore <nil> <nil>", func(c *client) *http.Request {
			from, to := io.Pipe()
			go func() {
				_, _ = io.WriteString(to, "some")
				<-reading[paths[c.name]]
				_, _ = io.WriteString(to, "more")
				_ = to.Close()
			}()
			return c.request(t, "POST", paths[c.name], from)
		})
	})
}

// The server discards an unread body, so the next request on the connection is parsed correctly.
func TestUnreadBodiesAreSkipped(t *testing.T) {
	e := start(t, setup{handler: func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.Path) }})
	body := "POST /x HTTP/1.1\r\nHost: a.test\r\nContent-Length: 0\r\n\r\n"
	for _, first := range []string{
		fmt.Sprintf("POST /handler HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", len(body), body),
		fmt.Sprintf("POST /handler HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body),
		fmt.Sprintf("TRACE / HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", len(body), body),
	} {
		const next = "GET /next HTTP/1.1\r\nHost: a.test\r\n\r\n"
		responses := e.sendRaw(t, first+next, 2) // pipelined
		c, err := net.Dial("tcp", e.httpAddr)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(testTimeout))
		r := bufio.NewReader(c)
		for _, request := range []string{first, next, next} { // one after the other
			_, _ = io.WriteString(c, request)
			resp, err := http.ReadResponse(r, nil)
			if err != nil {
				t.Fatalf("after %q: %v", first, err)
			}
			content, err := io.ReadAll(resp.Body)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body = io.NopCloser(bytes.NewReader(content))
			responses = append(responses, resp)
		}
		_ = c.Close()
		for _, i := range []int{1, 3, 4} {
			if got, _ := io.ReadAll(responses[i].Body); string(got) != "/next" {
				t.Errorf("after %q answer %d is %q", first, i, got)
			}
		}
	}
	if log := e.log.String(); strings.Contains(log, "panic") {
		t.Error(log)
	}
}

// The server waits only a limited time for the rest of an unread body.
func TestUnreadUploadsDoNotHoldTheConnection(t *testing.T) {
	e := start(t, setup{config: stallConfig(300 * time.Millisecond), handler: func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/abort" {
			panic(http.ErrAbortHandler)
		}
	}})
	for _, request := range []string{
		"POST /handler HTTP/1.1\r\nHost: a.test\r\nContent-Length: 100\r\n\r\nsome",
		"POST /abort HTTP/1.1\r\nHost: a.test\r\nContent-Length: 100\r\n\r\nsome",
		"TRACE / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 100\r\n\r\nsome",
		"POST / HTTP/1.1\r\nHost: a..test\r\nContent-Length: 100\r\n\r\nsome",
	} {
		c, err := net.Dial("tcp", e.httpAddr)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(testTimeout))
		_, _ = io.WriteString(c, request)
		if _, err := io.ReadAll(c); errors.Is(err, requireTimeoutError(err)) {
			t.Errorf("%q: the connection stays", request)
		}
		_ = c.Close()
	}
}

// A response sent before the upload has ended, by the handler or by edge itself, reaches the client,
// even one that reads only after sending everything.
func TestEarlyResponsesReachUploadingClients(t *testing.T) {
	const size = 8 << 20
	e := start(t, setup{config: Config{Limits: Limits{BodyBytes: 2 * size}}, handler: func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusUnauthorized) }})
	for _, test := range []struct{ size, status int }{{size, http.StatusUnauthorized}, {2*size + 1, http.StatusRequestEntityTooLarge}} {
		e.forEachProtocol(t, func(t *testing.T, c *client) {
			r := c.request(t, "PUT", "/", io.LimitReader(endlessReader{}, int64(test.size)))
			r.ContentLength = int64(test.size)
			if resp, _ := c.do(t, r); resp.StatusCode != test.status {
				t.Errorf("%d bytes: %s", test.size, resp.Status)
			}
		})
		for _, secure := range []bool{false, true} {
			address := e.httpAddr
			if secure {
				address = e.httpsAddr
			}
			c := dialFrom(t, "127.0.0.1", address)
			if secure {
				config := e.clientTLSConfig("http/1.1")
				config.ServerName = "127.0.0.1"
				c = tls.Client(c, config)
			}
			_, _ = fmt.Fprintf(c, "PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n", test.size)
			if n, err := io.CopyN(c, endlessReader{}, int64(test.size)); err != nil {
				t.Errorf("TLS %v: %d of %d bytes sent: %v", secure, n, test.size, err)
			}
			if resp, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || resp.StatusCode != test.status {
				t.Errorf("TLS %v, %d bytes: %v, %v", secure, test.size, resp, err)
			}
			_ = c.Close()
		}
	}
}

// requireTimeoutError returns err if it is a timeout, and otherwise a different error.
func requireTimeoutError(err error) error {
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		return err
	}
	return errors.New("no timeout")
}

func TestIncompleteHeadersTimeOut(t *testing.T) {
	e := start(t, setup{config: Config{Limits: Limits{HeaderTimeout: 200 * time.Millisecond}}})
	for _, begun := range []string{"", "GET / HTTP/1.1\r\nHost: a.test\r\nX-Slow"} {
		c, err := net.Dial("tcp", e.httpAddr)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(testTimeout))
		_, _ = io.WriteString(c, begun)
		if _, err := io.ReadAll(c); errors.Is(err, requireTimeoutError(err)) {
			t.Errorf("%q: the connection stays", begun)
		}
		_ = c.Close()
	}
}

func TestIncompleteTLSHandshakeTimesOut(t *testing.T) {
	e := start(t, setup{config: Config{Limits: Limits{HeaderTimeout: 100 * time.Millisecond}}})
	for _, begun := range []string{"", "\x16\x03\x01"} {
		c := dialFrom(t, "127.0.0.1", e.httpsAddr)
		_ = c.SetDeadline(time.Now().Add(testTimeout))
		_, _ = io.WriteString(c, begun)
		if _, err := io.ReadAll(c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%q: the connection stays, want it closed", begun)
		}
	}
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	wiretest.RetryIfPaused(t, 200*time.Millisecond, func(idle time.Duration) error {
		e := start(t, setup{config: Config{Limits: Limits{IdleTimeout: idle}}})
		for _, c := range e.clients() {
			if _, err := c.fetch(c.request(t, "GET", "/", nil)); err != nil {
				return err
			}
			eventually(t, "connection closed", func() bool { return e.Stats().Gate.ConnectionsOpen[c.proto-1].Load() == 0 })
		}
		return nil
	})
}

// A GET whose stream stays open may still send a body. The server waits only a limited time for it.
func TestUnfinishedHTTP3RequestsTimeOut(t *testing.T) {
	e := start(t, setup{config: stallConfig(300 * time.Millisecond)})
	c := e.h3()
	from, to := io.Pipe()
	defer to.Close()
	resp, err := c.Do(c.request(t, "GET", "/", from))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusRequestTimeout {
		t.Error(resp.Status)
	}
}

func TestConnectionsAreCounted(t *testing.T) {
	e := start(t, setup{})
	for _, c := range e.clients() {
		before, dialed := e.Stats().Gate.ConnectionsAccepted[c.proto-1].Load(), uint64(1)
		c.get(t, "/")
		r := c.request(t, "GET", "/", nil)
		c.do(t, r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
			if c.proto == message.HTTP1 && !got.Reused { // a busy client may not have pooled the idle connection yet
				dialed++
			}
		}})))
		if n := e.Stats().Gate.ConnectionsAccepted[c.proto-1].Load() - before; n != dialed {
			t.Errorf("%s: %d connections counted for %d", c.name, n, dialed)
		}
		c.CloseIdleConnections()
		if tr, ok := c.Transport.(*http3.Transport); ok {
			_ = tr.Close()
		}
	}
	for p := message.HTTP1; p <= message.HTTP3; p++ {
		eventually(t, "HTTP/"+p.String()+" connections gone", func() bool { return e.Stats().Gate.ConnectionsOpen[p-1].Load() == 0 })
	}
}
