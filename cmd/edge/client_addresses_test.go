package main

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// countingNode is an admin listener that counts its requests.
type countingNode struct {
	*httptest.Server
	requests atomic.Int64
}

func startCountingNode(t *testing.T, handle http.HandlerFunc) *countingNode {
	n := new(countingNode)
	n.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.requests.Add(1)
		handle(w, r)
	}))
	t.Cleanup(n.Close)
	return n
}

func echoBody(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) }

func stoppedNodeURL(t *testing.T) string {
	n := startCountingNode(t, echoBody)
	n.Close()
	return n.URL
}

func TestCommandGoesToTheFirstNodeThatAcceptsAConnection(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // it never answers the TLS handshake
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	second, third := startCountingNode(t, echoBody), startCountingNode(t, echoBody)
	for _, first := range []string{stoppedNodeURL(t), "https://" + frozen.Addr().String()} {
		flags := nodeFlags{Admin: first + ", " + second.URL + "," + third.URL + "\n", Token: "x"}
		upload := func() io.ReadCloser { return io.NopCloser(strings.NewReader("files")) }
		resp, err := flags.send(nodeRequest{method: http.MethodPut, path: "/", openBody: upload, timeout: 2 * time.Second})
		if err != nil || string(resp.body) != "files" {
			t.Errorf("after %s: got %+v and %v, want the whole upload", first, resp, err)
		}
	}
	if second.requests.Load() != 2 || third.requests.Load() != 0 {
		t.Errorf("the nodes got %d and %d requests, want 2 and 0", second.requests.Load(), third.requests.Load())
	}
}

func TestRequestThatMayHaveArrivedGoesToNoOtherNode(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"an error":            func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"a closed connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"silence":             func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		first, second := startCountingNode(t, fail), startCountingNode(t, echoBody)
		flags := nodeFlags{Admin: first.URL + "," + second.URL, Token: "x"}
		err := flags.callWith(nodeRequest{method: http.MethodPost, path: "/v1/purges", timeout: time.Second}, nil)
		if err == nil || second.requests.Load() != 0 {
			t.Errorf("%s: got %v and %d requests on the next node, want an error and none", name, err, second.requests.Load())
		}
	}
}

func TestCommandStaysWithItsNode(t *testing.T) {
	first, second := startCountingNode(t, echoBody), startCountingNode(t, echoBody)
	flags := nodeFlags{Admin: first.URL + "," + second.URL, Token: "x"}
	q := nodeRequest{method: http.MethodGet, path: "/v1/preloads/1", timeout: requestTimeout}
	if _, err := flags.send(q); err != nil {
		t.Fatal(err)
	}
	first.Close()
	if _, err := flags.send(q); !errors.Is(err, errNoConnection) || second.requests.Load() != 0 {
		t.Errorf("got %v and %d requests on the next node, want an error and none", err, second.requests.Load())
	}
}

func TestCommandsForOneNodeRefuseAList(t *testing.T) {
	healthy := startCountingNode(t, echoBody)
	flags := nodeFlags{Admin: stoppedNodeURL(t) + "," + healthy.URL, Token: "x"}
	for name, err := range map[string]error{
		"drain":       (&drainCmd{flags}).run(io.Discard),
		"undrain":     (&undrainCmd{flags}).run(io.Discard),
		"release":     (&releaseFenceCmd{flags}).run(io.Discard),
		"reload":      (&reloadCmd{flags}).run(io.Discard, io.Discard),
		"healthcheck": (&healthcheckCmd{Admin: flags.Admin, Timeout: time.Second}).run(),
	} {
		if err == nil || !strings.Contains(err.Error(), "lists several") {
			t.Errorf("%s: got %v, want a refusal of the list", name, err)
		}
	}
	if n := healthy.requests.Load(); n != 0 {
		t.Errorf("the healthy node got %d requests, want none", n)
	}
}

func TestEveryAddressOfAListIsChecked(t *testing.T) {
	for list, want := range map[string]string{
		"127.0.0.1:8081,":                   "write HOST:PORT",
		"127.0.0.1:8081,8082":               "write HOST:PORT",
		"127.0.0.1:8081 127.0.0.1:8082":     "write HOST:PORT",
		"127.0.0.1:8081,http://127.0.0.1:1": "is plain HTTP",
	} {
		_, err := nodeFlags{Admin: list, CACert: "ca.pem"}.baseURLs()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", list, err, want)
		}
	}
}
