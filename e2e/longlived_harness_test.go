package e2e

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	coder "github.com/coder/websocket"
	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"
	gorilla "github.com/gorilla/websocket"
	"github.com/tmaxmax/go-sse"
)

// longLivedOrigin serves WebSockets (with gorilla and coder), server-sent events (with go-sse) and an
// echo service with gRPC framing. Tests may add their own handlers.
type longLivedOrigin struct {
	*httptest.Server
	*http.ServeMux
	events                  *sse.Server
	subscribers             atomic.Int64 // current subscribers of /events
	delayedResponseRequests atomic.Int64
}

func startLongLivedOrigin(t *testing.T, h2c bool) *longLivedOrigin {
	t.Helper()
	replayer, err := sse.NewFiniteReplayer(10000, false)
	noError(t, err)
	o := &longLivedOrigin{ServeMux: http.NewServeMux(), events: &sse.Server{Provider: &sse.Joe{Replayer: headerFlushingReplayer{replayer}}}}
	o.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "<!doctype html>", r.Proto) })
	o.HandleFunc("/gorilla", gorillaEcho)
	o.HandleFunc("/coder", coderEcho)
	o.HandleFunc("/grpc", grpcEcho)
	o.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		o.subscribers.Add(1)
		defer o.subscribers.Add(-1)
		o.events.ServeHTTP(w, r)
	})
	o.HandleFunc("/late/{after}", func(w http.ResponseWriter, r *http.Request) {
		o.delayedResponseRequests.Add(1)
		after, _ := time.ParseDuration(r.PathValue("after"))
		select {
		case <-time.After(after):
			sendEvents(w, "data: late\n\n")
		case <-r.Context().Done():
		}
	})
	o.Server = httptest.NewUnstartedServer(o.ServeMux)
	o.Config.Protocols = new(http.Protocols)
	o.Config.Protocols.SetHTTP1(true)
	o.Config.Protocols.SetUnencryptedHTTP2(h2c)
	o.Start()
	t.Cleanup(func() { o.Close(); o.events.Shutdown(context.Background()) })
	return o
}

// headerFlushingReplayer flushes the response header when a client subscribes, so a client that has
// received the header gets every event published afterwards.
type headerFlushingReplayer struct{ sse.Replayer }

func (h headerFlushingReplayer) Replay(s sse.Subscription) error {
	if err := s.Client.Flush(); err != nil {
		return err
	}
	return h.Replayer.Replay(s)
}

// publish sends an event with number as both its ID and its data.
func (o *longLivedOrigin) publish(t *testing.T, number int) {
	t.Helper()
	m := &sse.Message{ID: sse.ID(fmt.Sprint(number))}
	m.AppendData(fmt.Sprint(number))
	noError(t, o.events.Publish(m))
}

func sendEvents(w http.ResponseWriter, text string) {
	w.Header().Set("Content-Type", "text/event-stream")
	io.WriteString(w, text)
	w.(http.Flusher).Flush()
}

// gorillaEcho is a WebSocket echo server. Like the other echo servers, it returns the request's cookie
// in Set-Cookie, and responds to the message "close" with close code 3001.
func gorillaEcho(w http.ResponseWriter, r *http.Request) {
	upgrader := gorilla.Upgrader{Subprotocols: []string{"echo"}, EnableCompression: true}
	c, err := upgrader.Upgrade(w, r, http.Header{"Set-Cookie": r.Header["Cookie"]})
	if err != nil {
		return
	}
	defer c.Close()
	for {
		kind, message, err := c.ReadMessage()
		if err != nil {
			return
		}
		if string(message) == "close" {
			kind, message = gorilla.CloseMessage, gorilla.FormatCloseMessage(3001, "")
		}
		c.WriteMessage(kind, message)
	}
}

func coderEcho(w http.ResponseWriter, r *http.Request) {
	w.Header()["Set-Cookie"] = r.Header["Cookie"]
	c, err := coder.Accept(w, r, &coder.AcceptOptions{Subprotocols: []string{"echo"}, CompressionMode: coder.CompressionNoContextTakeover})
	if err != nil {
		return
	}
	defer c.Close(3001, "")
	c.SetReadLimit(-1)
	for {
		kind, message, err := c.Read(r.Context())
		if err != nil || string(message) == "close" {
			return
		}
		c.Write(r.Context(), kind, message)
	}
}

// grpcEcho echoes gRPC messages. It sends its response header with the first message, and ends the call
// with an error status on the message "fail".
func grpcEcho(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 2 || r.Header.Get("Te") != "trailers" {
		http.Error(w, "not gRPC", http.StatusUnsupportedMediaType)
		return
	}
	w.Header().Set("Content-Type", "application/grpc")
	for {
		switch message, err := readGRPCMessage(r.Body); {
		case err != nil:
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
			return
		case message == "fail":
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "9")
			return
		case message == "reset":
			panic(http.ErrAbortHandler)
		default:
			io.WriteString(w, grpcMessage(message))
			w.(http.Flusher).Flush()
		}
	}
}

func grpcMessage(text string) string {
	return string(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(text)))) + text
}

func readGRPCMessage(r io.Reader) (string, error) {
	var prefix [5]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return "", err
	}
	message := make([]byte, binary.BigEndian.Uint32(prefix[1:]))
	_, err := io.ReadFull(r, message)
	return string(message), err
}

// longLivedConfig holds extra keys for the server, origin and host sections, in YAML flow style.
type longLivedConfig struct{ server, origin, host string }

func (c longLivedConfig) text(url string) string {
	return fmt.Sprintf(`server: {http: ["{http}"], https: ["{https}"], h2c: true, %s}
admin: {listen: "{admin}"}
data: "{data}"
origins: {web: {url: %q, %s}}
hosts: [{names: ["*"], origin: web, %s}]
`, c.server, url, c.origin, c.host)
}

func (c longLivedConfig) start(t *testing.T, url string) *node {
	t.Helper()
	n, _ := startConfigured(t, c.text(url))
	return n
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func awaitMetric(t *testing.T, n *node, want float64, name string, labels ...string) {
	t.Helper()
	eventually(t, fmt.Sprint(name, labels, " is ", want), func() bool { return metricSum(t, n, name, labels...) == want })
}

// duplexStream is a request whose request and response streams are both still open.
type duplexStream struct {
	*bufio.Reader
	io.Writer
	resp       *http.Response
	closeWrite func() error
	close      func()
}

// duplexTimeout ends a request or a program if the test hangs.
const duplexTimeout = 5 * time.Minute

// dialDuplex sends a request. Unless the method is GET, the request body starts with first and stays
// open. fields are alternating header names and values.
func dialDuplex(t *testing.T, n *node, protocol, method, path, first string, fields ...string) (*duplexStream, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), duplexTimeout)
	body, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	t.Cleanup(cancel)
	c := newClient(t, n, protocol)
	req, err := http.NewRequestWithContext(ctx, method, c.baseURL+path, nil)
	noError(t, err)
	if method != "GET" {
		req.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(strings.NewReader(first), body), body}
	}
	for i := 0; i < len(fields); i += 2 {
		req.Header.Set(fields[i], fields[i+1])
	}
	if method == "CONNECT" && protocol == "h2" {
		// net/http can send :protocol, but refuses it in the check that precedes the choice of a connection.
		addProtocol := func(httptrace.GotConnInfo) { req.Header.Set(":protocol", "websocket") }
		req = req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: addProtocol}))
	} else if method == "CONNECT" {
		req.Proto = "websocket"
	}
	resp, err := c.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	return &duplexStream{bufio.NewReader(resp.Body), w, resp, w.Close, cancel}, nil
}

func openWebSocket(t *testing.T, n *node, protocol, path string, fields ...string) *duplexStream {
	t.Helper()
	method := "CONNECT"
	if strings.HasPrefix(protocol, "h1") {
		method = "GET"
		fields = append(fields, "Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
	}
	d, err := dialDuplex(t, n, protocol, method, path, "", append(fields, "Sec-WebSocket-Version", "13")...)
	noError(t, err)
	if conn, ok := d.resp.Body.(interface {
		io.WriteCloser
		CloseWrite() error
	}); ok && method == "GET" {
		d.Writer, d.closeWrite = conn, conn.CloseWrite
		context.AfterFunc(d.resp.Request.Context(), func() { conn.Close() })
	}
	return d
}

func (d *duplexStream) echoFrame(t *testing.T, message string) {
	t.Helper()
	noError(t, wsutil.WriteClientMessage(d, ws.OpBinary, []byte(message)))
	if got, err := wsutil.ReadServerBinary(d); err != nil || string(got) != message {
		t.Fatalf("%s %s: sent %d bytes, got %d, %v", d.resp.Proto, d.resp.Status, len(message), len(got), err)
	}
}

func openEvents(t *testing.T, n *node, protocol, path string, fields ...string) *duplexStream {
	t.Helper()
	d, err := dialDuplex(t, n, protocol, "GET", path, "", append([]string{"Accept", "text/event-stream"}, fields...)...)
	noError(t, err)
	return d
}

// wantEvents reads one event for each element of data, and checks its content.
func (d *duplexStream) wantEvents(t *testing.T, data ...any) {
	t.Helper()
	for got := ""; len(data) > 0; {
		line, err := d.ReadString('\n')
		if text, ok := strings.CutPrefix(line, "data: "); ok {
			got = text
		} else if err != nil || line == "\n" && got != fmt.Sprintln(data[0]) {
			t.Fatalf("%s %s: event %q, %v; want %v", d.resp.Proto, d.resp.Status, got, err, data[0])
		} else if line == "\n" {
			data = data[1:]
		}
	}
}

func openGRPCCall(t *testing.T, n *node, protocol, path, first string, fields ...string) *duplexStream {
	t.Helper()
	d, err := dialDuplex(t, n, protocol, "POST", path, first, append([]string{"Content-Type", "application/grpc+proto"}, fields...)...)
	noError(t, err)
	return d
}

// openEchoCall starts a call to grpcEcho and reads the first echoed message.
func openEchoCall(t *testing.T, n *node, protocol string) *duplexStream {
	t.Helper()
	d := openGRPCCall(t, n, protocol, "/grpc", grpcMessage(""))
	_, err := readGRPCMessage(d)
	noError(t, err)
	return d
}

func (d *duplexStream) echoMessage(t *testing.T, message string) {
	t.Helper()
	io.WriteString(d, grpcMessage(message))
	if got, err := readGRPCMessage(d); err != nil || got != message {
		t.Fatalf("%s: sent %d bytes, got %d, %v, %v", d.resp.Proto, len(message), len(got), err, d.resp.Trailer)
	}
}

// wantGRPCStatus reads the response to its end, and checks the gRPC status code and message.
func (d *duplexStream) wantGRPCStatus(t *testing.T, code, reason string) {
	t.Helper()
	_, err := io.Copy(io.Discard, d)
	fields := d.resp.Trailer
	if len(fields) == 0 {
		fields = d.resp.Header
	}
	if err != nil || d.resp.StatusCode != 200 || fields.Get("Grpc-Status") != code || !strings.Contains(fields.Get("Grpc-Message"), reason) {
		t.Errorf("%s %s, %v, %v; want status %s with %q", d.resp.Proto, d.resp.Status, fields, err, code, reason)
	}
}
