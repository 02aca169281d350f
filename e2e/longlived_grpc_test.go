package e2e

import (
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"edgecdn/internal/testlevel"
)

func TestGRPCStatuses(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, true)
	n := longLivedConfig{host: "body_bytes: 64KiB, routes: [{path: /denied, access: {deny: [127.0.0.1]}}]"}.start(t, o.URL)
	for _, protocol := range []string{"h2", "h3"} {
		call := openEchoCall(t, n, protocol)
		for range 20 {
			call.echoMessage(t, strings.Repeat("x", 64<<10))
		}
		call.closeWrite()
		call.wantGRPCStatus(t, "0", "")
		// In the remaining calls, the client never closes its side of the stream.
		for _, tt := range []struct{ send, code, reason string }{
			{grpcMessage("fail"), "9", ""},
			{grpcMessage("reset"), "13", "INTERNAL_ERROR"},
			{"\x00\x00\x01\x00\x01", "8", "longer than 64KiB"},
			{"plain text", "13", "not a sequence of gRPC messages"},
		} {
			openGRPCCall(t, n, protocol, "/grpc", tt.send).wantGRPCStatus(t, tt.code, tt.reason)
			call = openEchoCall(t, n, protocol)
			io.WriteString(call, tt.send)
			call.wantGRPCStatus(t, tt.code, tt.reason)
		}
		openGRPCCall(t, n, protocol, "/grpc", "", "Grpc-Timeout", "50m").wantGRPCStatus(t, "4", "")
		openGRPCCall(t, n, protocol, "/grpc", grpcMessage("x"), "Grpc-Timeout", "50m").wantGRPCStatus(t, "4", "")
		openGRPCCall(t, n, protocol, "/denied", "").wantGRPCStatus(t, "7", "")
	}
	awaitMetric(t, n, 4, "edge_grpc_calls_total", `code="9"`)
	awaitMetric(t, n, 4, "edge_requests_refused_total", `reason="body_bytes"`)
	wantEndpointFailures(t, n, "4") // only the origin's resets count, not client errors

	call := openEchoCall(t, n, "h2")
	o.Listener.Close()
	o.CloseClientConnections()
	call.wantGRPCStatus(t, "14", "")
	eventually(t, "a new call finds nobody", func() bool {
		return strings.Contains(openGRPCCall(t, n, "h2", "/grpc", "").resp.Header.Get("Grpc-Message"), "connection_refused")
	})
}

func wantEndpointFailures(t *testing.T, n *node, want string) {
	t.Helper()
	if got := edge(t, "origins", "--json", "--data", n.dataDir); !regexp.MustCompile(`"failures": ?` + want + `\b`).MatchString(got) {
		t.Errorf("want %s failures: %s", want, got)
	}
}

// edge uses h2c only for gRPC, and only if the origin supports it.
func TestGRPCChoosesH2C(t *testing.T) {
	t.Parallel()
	for h2c, version := range map[bool]string{true: "HTTP/2.0", false: "HTTP/1.1"} {
		n := longLivedConfig{}.start(t, startLongLivedOrigin(t, h2c).URL)
		c := newClient(t, n, "h2")
		for contentType, want := range map[string]string{"application/grpc": version, "application/grpc-web": "HTTP/1.1", "text/plain": "HTTP/1.1"} {
			req := c.request(t, "POST", "/", strings.NewReader(grpcMessage("")))
			req.Header.Set("Content-Type", contentType)
			if got := c.do(t, req).body; !strings.HasSuffix(got, want) {
				t.Errorf("h2c: %v, %s: %q, want %s", h2c, contentType, got, want)
			}
		}
		awaitMetric(t, n, 0, "edge_origin_errors_total")
	}
}

func TestGRPCUnavailableCountsForTheBreaker(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, true)
	o.HandleFunc("/status/{code}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", r.PathValue("code"))
	})
	n := longLivedConfig{}.start(t, o.URL)
	for _, code := range []string{"5", "13", "14"} {
		openGRPCCall(t, n, "h2", "/status/"+code, "").wantGRPCStatus(t, code, "")
		n.awaitOutput(t, `"grpc_status":`+code)
	}
	wantEndpointFailures(t, n, "1")
}

var buildGRPCInterop = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "build", "-C", "grpcinterop", "-o", binDir+"/").CombinedOutput()
})

// grpcInterop builds the program that wraps grpc-go's interop server and client, and returns its path.
func grpcInterop(t *testing.T) string {
	t.Helper()
	if out, err := buildGRPCInterop(); err != nil {
		t.Fatalf("build grpcinterop: %v\n%s", err, out)
	}
	return filepath.Join(binDir, "grpcinterop")
}

func TestGRPCInterop(t *testing.T) {
	testlevel.RequireRelease(t)
	program := grpcInterop(t)
	for scheme, config := range map[string]longLivedConfig{"http": {}, "https": {origin: "insecure: true"}} {
		server, address := startServerPrintingPort(t, program, "server", scheme)
		n := config.start(t, scheme+"://"+address)
		client := []string{"client", n.http, ""}
		if scheme == "https" {
			client = []string{"client", n.https, n.caFile()}
		}
		t.Log(scheme, "\n", outputOf(t, program, append(client, "interop", "early_status", "long_upload", "many_calls")...))
		eventually(t, "the server sees a call cancelled", func() bool { // a deadline may pass before the call arrives
			outputOf(t, program, append(client, "deadline")...)
			return strings.Contains(server.output.String(), "the sleeping call was cancelled")
		})
		server.kill()
		outputOf(t, program, append(client, "unavailable")...)
	}
}

func TestGRPCPython(t *testing.T) {
	testlevel.RequireRelease(t)
	needPython(t, "grpc")
	const script = "testdata/lasting/grpc_echo.py"
	_, address := startServerPrintingPort(t, debianPython, script)
	n := longLivedConfig{}.start(t, "http://"+address)
	direct, got := outputOf(t, debianPython, script, address), outputOf(t, debianPython, script, n.http)
	if got != direct || !strings.Contains(got, `FAILED_PRECONDITION 'gr\xf6\xdfe 100%' {'why-bin': b'\x00\xff'}`) {
		t.Errorf("through the edge:\n%s\ndirectly:\n%s", got, direct)
	}
}
