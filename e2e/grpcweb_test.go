package e2e

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"edgecdn/internal/testlevel"
)

// apiProgram builds a program of the module in apis/, which keeps pion and the conformance
// suite out of the main module.
func apiProgram(t *testing.T, pkg string) string {
	t.Helper()
	testlevel.RequireRelease(t)
	program := filepath.Join(binDir, path.Base(pkg))
	cmd := exec.Command("go", "build", "-C", "apis", "-o", program, pkg)
	cmd.Env = compilerEnv("CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return program
}

func TestGRPCWebTranslation(t *testing.T) {
	echo := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Content-Type") != "application/grpc+proto" || r.Header.Get("Te") != "trailers" || r.ProtoMajor != 2 {
			w.WriteHeader(415)
			return
		}
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/grpc+proto")
		w.Header().Set("Access-Control-Allow-Credentials", "true") // must not reach clients
		w.Write(body)
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	}))
	echo.Config.Protocols = new(http.Protocols)
	echo.Config.Protocols.SetHTTP1(true)
	echo.Config.Protocols.SetUnencryptedHTTP2(true)
	echo.Start()
	defer echo.Close()
	n := startAPI(t, `url: "`+echo.URL+`"`, `routes: [
  {path: /listed, methods: [POST], grpc_web: {allow: ["https://app.test"], credentials: true}},
  {path: /all, grpc_web: {allow: ["*"]}},
  {path: /own, grpc_web: {}},
  {path: /small, grpc_web: {allow: ["*"]}, body_bytes: 1B},
  {path: /denied, grpc_web: {allow: ["*"]}, access: {allow: []}}]`)
	const binary, text = "application/grpc-web+proto", "application/grpc-web-text+proto"
	const message, trailers = "\x00\x00\x00\x00\x02hi", "\x80\x00\x00\x00\x0fgrpc-status:0\r\n"
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	cors := func(a fullResponse) string {
		return strings.TrimSpace(a.Header.Get("Access-Control-Allow-Origin") + " " + a.Header.Get("Access-Control-Allow-Credentials"))
	}
	for _, protocol := range protocols {
		c := newClient(t, n, protocol)
		for _, tt := range []struct{ path, origin, cors string }{
			{"/listed", "https://app.test", "https://app.test true"},
			{"/listed", "https://app.test.other.test", ""},
			{"/listed", "http://app.test", ""},
			{"/all", "https://app.test", "*"},
			{"/own", "https://app.test", ""},
		} {
			a := c.send(t, "OPTIONS", tt.path, "", "Origin", tt.origin, "Access-Control-Request-Headers", "content-type,x-grpc-web")
			if cors(a) != tt.cors || (a.StatusCode == 204) != (tt.cors != "") {
				t.Errorf("%s preflight %v: %s %v", protocol, tt, a.Status, a.Header)
			}
			a = c.send(t, "POST", tt.path, message, "Origin", tt.origin, "Content-Type", binary)
			if cors(a) != tt.cors || a.body != message+trailers || a.Header.Get("Content-Type") != binary {
				t.Errorf("%s %v: %v %q", protocol, tt, a.Header, a.body)
			}
		}
		a := c.send(t, "POST", "/own", encode(message[:4])+encode(message[4:]), "Content-Type", text)
		if a.body != encode(message)+encode(trailers) || a.Header.Get("Content-Type") != text {
			t.Errorf("%s text: %v %q", protocol, a.Header, a.body)
		}
		// CORS headers let a page read the errors that edge itself generates.
		for _, tt := range [][3]string{{"/denied", encode(message), "7"}, {"/small", encode(message), "8"}, {"/all", "not base64", "13"}} {
			a := c.send(t, "POST", tt[0], tt[1], "Origin", "https://app.test", "Content-Type", text)
			if h := a.Header; h.Get("Grpc-Status") != tt[2] || cors(a) != "*" || h.Get("Content-Type") != "application/grpc-web-text" ||
				!strings.Contains(h.Get("Access-Control-Expose-Headers"), "grpc-status") {
				t.Errorf("%s %v: %v", protocol, tt, h)
			}
		}
		// Other routes and other preflights reach the origin unchanged.
		c.send(t, "POST", "/other", message, "Content-Type", binary).want(t, 415, ".*")
		c.send(t, "OPTIONS", "/all", "", "Origin", "https://app.test", "Access-Control-Request-Headers", "content-type").want(t, 415, ".*")
	}
}

func TestGRPCWebInBrowser(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	dir, server := npmProject(t, "apis"), freeAddress(t)
	start(t, apiProgram(t, "./grpcserver"), server).awaitOutput(t, "listening")
	script, errs, code := run(t, filepath.Join(dir, "node_modules/.bin/esbuild"), "--bundle", filepath.Join(dir, "grpcweb.js"))
	if code != 0 {
		t.Fatal(errs)
	}
	page := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "<!doctype html><script>%s</script>", script)
	})
	allowed, other := httptest.NewServer(page), httptest.NewServer(page)
	defer allowed.Close()
	defer other.Close()
	n := startAPI(t, `url: "http://`+server+`"`, `grpc_web: {allow: ["`+allowed.URL+`"], credentials: true}`)
	for _, forceHTTP3 := range []bool{false, true} {
		b := startBrowser(t, n, forceHTTP3)
		for url, want := range map[string]string{
			allowed.URL: "heard first, Ada, 7, said second, heard second, Ada, 7, said end, FailedPrecondition, zu früh, detail",
			other.URL:   "Unknown, Failed to fetch",
		} {
			if err := chromedp.Do(b.ctx, chromedp.Navigate(url)); err != nil {
				t.Fatal(err)
			}
			for _, base := range []string{b.baseURL, "http://" + n.http} {
				if got, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`chat("`+base+`")`, chromedp.EvalAwaitPromise)); got != want {
					t.Errorf("%s calls %s (HTTP/3 forced: %v): %s, %v; want %s", url, base, forceHTTP3, got, err, want)
				}
			}
		}
	}
}

// Runs the Connect conformance suite with edge between its clients and its server.
func TestConnectConformance(t *testing.T) {
	suite := apiProgram(t, "connectrpc.com/conformance/cmd/connectconformance")
	server, wrapper := apiProgram(t, "connectrpc.com/conformance/cmd/referenceserver"), apiProgram(t, "./conformance")
	for _, tt := range []struct {
		name, protocol string
		translate      bool
	}{
		{"gRPC", "PROTOCOL_GRPC", false},
		{"Connect", "PROTOCOL_CONNECT", false},
		{"gRPC-Web", "PROTOCOL_GRPC_WEB", false},
		{"gRPC-Web translated", "PROTOCOL_GRPC_WEB", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			config := filepath.Join(t.TempDir(), "features.yaml")
			writeFile(t, config, `features:
  protocols: [`+tt.protocol+`]
  versions: [HTTP_VERSION_1, HTTP_VERSION_2, HTTP_VERSION_3]
  codecs: [CODEC_PROTO]
  compressions: [COMPRESSION_IDENTITY, COMPRESSION_GZIP]
  supportsHalfDuplexBidiOverHttp1: true
`)
			out, err := exec.CommandContext(t.Context(), suite, "--mode", "server", "--conf", config, "--",
				wrapper, fmt.Sprint("-grpc-web=", tt.translate), filepath.Join(binDir, "edge"), server).CombinedOutput()
			passed := regexp.MustCompile(`\d{3,} passed, 0 failed`).Find(out)
			if err != nil || passed == nil {
				t.Fatalf("%v\n%s", err, tail(string(out), 100))
			}
			t.Logf("%s", passed)
		})
	}
}
