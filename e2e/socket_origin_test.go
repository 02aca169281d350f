package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// socketPath returns a path for a Unix socket. One below t.TempDir may be too long.
func socketPath(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "socket")
	noError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "App.sock")
}

// serveOnSocket serves HTTP/1.1 and h2c at path. Closing the server removes the socket.
func serveOnSocket(t *testing.T, path string, handler http.Handler) *http.Server {
	t.Helper()
	listener, err := net.Listen("unix", path)
	noError(t, err)
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return server
}

func TestOriginOnAUnixSocket(t *testing.T) {
	t.Parallel()
	app := http.NewServeMux()
	app.HandleFunc("/websocket", gorillaEcho)
	app.HandleFunc("/grpc", grpcEcho)
	app.HandleFunc("/cached", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Cache-Control", "max-age=600") })
	app.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, "socket:", string(body))
	})
	path := socketPath(t)
	server := serveOnSocket(t, path, app)
	standby := startLongLivedOrigin(t, false)
	n := longLivedConfig{origin: fmt.Sprintf(`endpoints: [{address: "unix:%s"}, {address: %q, priority: 1}],
  health: {type: http, interval: 100ms, timeout: 30s}, slow_start: 0s`, path, standby.Listener.Addr())}.start(t, "http://app")
	t.Cleanup(n.killAll)
	c := newClient(t, n, "h2")
	usesSocket := func() bool { return c.get(t, "/").body == "socket:" }
	if !usesSocket() {
		t.Fatal("the first request went to the standby, want the socket")
	}

	c.get(t, "/cached").want(t, 200, "edge; fwd=uri-miss; ttl=.*stored")
	c.get(t, "/cached").want(t, 200, "edge; hit; ttl=.*")
	upload := strings.Repeat("0123456789", 300_000)
	if got := c.do(t, c.request(t, "POST", "/", strings.NewReader(upload))).body; got != "socket:"+upload {
		t.Errorf("got %d bytes, want the upload of %d back", len(got), len(upload))
	}
	webSocket := openWebSocket(t, n, "h1", "/websocket")
	webSocket.echoFrame(t, "over a socket")
	call := openEchoCall(t, n, "h2")
	call.echoMessage(t, "over a socket")
	call.closeWrite()
	call.wantGRPCStatus(t, "0", "")

	server.Close()
	if got := c.do(t, c.request(t, "POST", "/", nil)); !strings.HasPrefix(got.body, "<!doctype html>") {
		t.Errorf("without the socket: got %q, want the standby's page", got.body)
	}
	eventually(t, "edge status names the socket and the cause", func() bool {
		status, _, _ := run(t, n.program, "status", "--data", n.dataDir)
		return strings.Contains(status, "unix:"+path+" is down: it does not exist; 1 of 2 endpoints left (for ")
	})
	wantAll(t, edge(t, "origins", "--data", n.dataDir), ` -\n +down: .*no such file or directory\n`)
	serveOnSocket(t, path, app)
	eventually(t, "requests return to the socket", usesSocket)

	n.restart(t)
	c.CloseIdleConnections()
	if !usesSocket() {
		t.Error("after a restart of edge, a request went to the standby, want the socket")
	}
}
