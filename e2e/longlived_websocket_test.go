package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	coder "github.com/coder/websocket"
	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsflate"
	gorilla "github.com/gorilla/websocket"

	"edgecdn/internal/testlevel"
)

func TestWebSocketsOverEachProtocol(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, false)
	received := make(chan string, 1)
	o.HandleFunc("/half/{first}", func(w http.ResponseWriter, r *http.Request) {
		conn, _, _, _ := ws.UpgradeHTTP(r, w)
		defer conn.Close()
		if r.PathValue("first") == "origin" {
			conn.(*net.TCPConn).CloseWrite()
		}
		text, _ := io.ReadAll(conn)
		received <- string(text)
		ws.WriteFrame(conn, ws.NewBinaryFrame(make([]byte, 4<<20)))
	})
	o.HandleFunc("/forbidden", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(403) })
	o.HandleFunc("/wrong-accept", func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
		gorillaEcho(w, r)
	})
	n := longLivedConfig{server: "limits: {body_bytes: 1KiB}", host: "methods: [GET], routes: [{path: /denied, access: {deny: [127.0.0.1]}}]"}.start(t, o.URL)
	for _, protocol := range []string{"h1", "h1s", "h2", "h3"} {
		s := openWebSocket(t, n, protocol, "/coder")
		for _, size := range []int{1, 125, 126, 2044, 1 << 16, 1 << 20} {
			s.echoFrame(t, strings.Repeat("x", size))
		}
		wantDeflate(t, openWebSocket(t, n, protocol, "/coder", "Sec-WebSocket-Extensions", "permessage-deflate"))

		s = openWebSocket(t, n, protocol, "/half/client")
		noError(t, s.closeWrite())
		if frame, err := readWebSocketFrame(s); err != nil || len(frame.Payload) != 4<<20 || <-received != "" {
			t.Fatalf("%s: after the client's half close: %v", protocol, err)
		}
		s = openWebSocket(t, n, protocol, "/half/origin")
		io.Copy(io.Discard, s)
		io.WriteString(s, "last words")
		if s.closeWrite(); <-received != "last words" {
			t.Errorf("%s: data after the origin's half close was lost", protocol)
		}

		refusals := map[string]int{"/forbidden": 403, "/denied": 403, "/": 200}
		if s.resp.ProtoMajor > 1 {
			refusals["/"], refusals["/wrong-accept"] = 502, 502
		}
		for path, want := range refusals {
			if got := openWebSocket(t, n, protocol, path).resp.StatusCode; got != want {
				t.Errorf("%s %s: %d, want %d", protocol, path, got, want)
			}
		}
	}
}

func wantDeflate(t *testing.T, s *duplexStream) {
	t.Helper()
	message := strings.Repeat("again ", 1000)
	noError(t, ws.WriteFrame(s, ws.MaskFrame(ws.NewTextFrame([]byte(message)))))
	var packed []byte
	for frame := (ws.Frame{}); !frame.Header.Fin; packed = append(packed, frame.Payload...) {
		var err error
		frame, err = readWebSocketFrame(s)
		noError(t, err)
	}
	if got, err := wsflate.DefaultHelper.Decompress(packed); string(got) != message {
		t.Errorf("%s: %d bytes inflate to %d, %v", s.resp.Proto, len(packed), len(got), err)
	}
}

func TestThousandWebSockets(t *testing.T) {
	full(t)
	n := longLivedConfig{server: "limits: {connections_per_address: 2000}"}.start(t, startLongLivedOrigin(t, false).URL)
	openWebSocket(t, n, "h1", "/gorilla").echoFrame(t, "warm")
	before := residentBytes(t, n)
	for range 1000 {
		openWebSocket(t, n, "h1", "/gorilla").echoFrame(t, "hello")
	}
	each, start := (residentBytes(t, n)-before)/1000>>10, time.Now()
	newClient(t, n, "h1").get(t, "/").want(t, 200, ".*")
	t.Logf("%d KiB a socket; a GET took %v", each, time.Since(start))
	awaitMetric(t, n, 1001, "edge_lasting")
	if each > 75 {
		t.Errorf("%d KiB a socket, want 75 at most", each)
	}
}

// debianPython is the interpreter that finds the modules of Debian's packages.
const debianPython = "/usr/bin/python3"

func needPython(t *testing.T, module string) {
	t.Helper()
	if exec.Command(debianPython, "-c", "import "+module).Run() != nil {
		t.Skipf("SKIPPED: Python has no module %s; make setup-full or setup-release installs it", module)
	}
}

// startServerPrintingPort starts a server that prints its port, and returns its process and address.
func startServerPrintingPort(t *testing.T, program string, args ...string) (*process, string) {
	t.Helper()
	p := start(t, program, args...)
	p.awaitOutput(t, " is the port")
	before, _, _ := strings.Cut(p.output.String(), " is the port")
	return p, "127.0.0.1:" + tail(before, 1)
}

// outputOf runs a program and returns its standard output. The program must succeed.
func outputOf(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), duplexTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s%s", program, args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// Each of four client libraries connects to each of four servers. A client checks its echoes and a
// ping, and reports the subprotocol, cookie, close code and extensions.
func TestWebSocketLibraries(t *testing.T) {
	testlevel.RequireRelease(t)
	needPython(t, "websockets")
	script := filepath.Join(npmProject(t, "ws"), "echo.mjs")
	inGo := startLongLivedOrigin(t, false).Listener.Addr().String()
	_, inNode := startServerPrintingPort(t, "node", script)
	_, inPython := startServerPrintingPort(t, debianPython, "testdata/lasting/socket_echo.py")
	for path, server := range map[string]string{"/gorilla": inGo, "/coder": inGo, "/node": inNode, "/python": inPython} {
		n := longLivedConfig{}.start(t, "http://"+server)
		for name, runClient := range map[string]func(*testing.T, string) string{
			"gorilla": runGorillaClient,
			"coder":   runCoderClient,
			"node":    func(t *testing.T, url string) string { return outputOf(t, "node", script, url) },
			"python": func(t *testing.T, url string) string {
				return outputOf(t, debianPython, "testdata/lasting/socket_echo.py", url)
			},
		} {
			direct, got := runClient(t, "ws://"+server+path), runClient(t, "ws://"+n.http+path)
			if got != direct || !strings.HasPrefix(got, "echo a=b 3001 permessage-deflate") {
				t.Errorf("%s to %s: %q, directly %q", name, path, got, direct)
			}
		}
	}
}

func runGorillaClient(t *testing.T, url string) string {
	c, resp, err := (&gorilla.Dialer{Subprotocols: []string{"echo"}, EnableCompression: true}).Dial(url, http.Header{"Cookie": {"a=b"}})
	noError(t, err)
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(waitTimeout))
	pong := false
	c.SetPongHandler(func(string) error { pong = true; return nil })
	noError(t, c.WriteMessage(gorilla.PingMessage, nil))
	for _, size := range []int{0, 126, 1 << 20} {
		message := strings.Repeat("x", size)
		noError(t, c.WriteMessage(gorilla.TextMessage, []byte(message)))
		if _, got, err := c.ReadMessage(); err != nil || string(got) != message {
			t.Fatalf("%s: %d of %d bytes, %v", url, len(got), size, err)
		}
	}
	noError(t, c.WriteMessage(gorilla.TextMessage, []byte("close")))
	_, _, err = c.ReadMessage()
	closed, ok := err.(*gorilla.CloseError)
	if !ok || !pong {
		t.Fatalf("%s: %v, pong: %v", url, err, pong)
	}
	return fmt.Sprintln(c.Subprotocol(), resp.Header.Get("Set-Cookie"), closed.Code, resp.Header.Get("Sec-WebSocket-Extensions"))
}

func runCoderClient(t *testing.T, url string) string {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	c, resp, err := coder.Dial(ctx, url, &coder.DialOptions{
		Subprotocols: []string{"echo"}, CompressionMode: coder.CompressionNoContextTakeover, HTTPHeader: http.Header{"Cookie": {"a=b"}}})
	noError(t, err)
	defer c.CloseNow()
	c.SetReadLimit(-1)
	for _, size := range []int{0, 126, 1 << 20} {
		message := strings.Repeat("x", size)
		noError(t, c.Write(ctx, coder.MessageText, []byte(message)))
		if _, got, err := c.Read(ctx); err != nil || string(got) != message {
			t.Fatalf("%s: %d of %d bytes, %v", url, len(got), size, err)
		}
	}
	go func() { // Ping needs a concurrent Read
		if c.Ping(ctx) == nil {
			c.Write(ctx, coder.MessageText, []byte("close"))
		}
	}()
	_, _, err = c.Read(ctx)
	return fmt.Sprintln(c.Subprotocol(), resp.Header.Get("Set-Cookie"), int(coder.CloseStatus(err)), resp.Header.Get("Sec-WebSocket-Extensions"))
}

// readWebSocketFrame reads one frame, with at most 16 MiB of its payload.
func readWebSocketFrame(r io.Reader) (frame ws.Frame, err error) {
	if frame.Header, err = ws.ReadHeader(r); err == nil {
		frame.Payload = make([]byte, min(frame.Header.Length, 16<<20))
		_, err = io.ReadFull(r, frame.Payload)
	}
	return frame, err
}
