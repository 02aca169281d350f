package cluster

// Calls between nodes: HTTP/1.1 on the authenticated connections of protocols.go, with one
// ALPN name for each purpose. This file is the calling side; server.go is the other.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	callTimeout    = 30 * time.Second
	jsonBytesMax   = 4 << 20
	errorBytesMax  = 2 << 10
	connectionsMax = 64
	// clientIdleTimeout is shorter than the idle timeout of the servers of all releases.
	clientIdleTimeout = 50 * time.Second
)

// ErrTimeout means that a node did not respond in time, or stalled in a response body.
var ErrTimeout = errors.New("the node did not respond in time")

// Dialer connects to other nodes.
type Dialer interface {
	Dial(ctx context.Context, node, alpn string) (net.Conn, error)
}

// DialFunc adapts a function to Dialer.
type DialFunc func(ctx context.Context, node, alpn string) (net.Conn, error)

// Dial calls f.
func (f DialFunc) Dial(ctx context.Context, node, alpn string) (net.Conn, error) {
	return f(ctx, node, alpn)
}

// Network carries calls. It is a *Cluster or, in tests, a node of a clustertest.Network.
type Network interface {
	Dialer
	Listen(alpn string) net.Listener
}

// Protocol is the name and the limits of one kind of call. Only Name is required.
type Protocol struct {
	// Name is the ALPN name, such as "edge-view/1".
	Name string
	// RequestBytesMax limits a request body. Default 4 MiB.
	RequestBytesMax int64
	// ResponseBytesMax limits the response body of Client.Call. Default 4 MiB.
	ResponseBytesMax int64
	// ConnectionsMax limits the connections to one node; further calls wait. Default 64.
	ConnectionsMax int
	// WriteTimeout limits the time that the server takes for one response. By default a
	// response may last for as long as the caller is a live member.
	WriteTimeout time.Duration
}

// Request is one call. All fields are optional.
type Request struct {
	Method string // default POST
	Path   string // default "/"
	Header http.Header
	Body   any // sent as JSON
	// Idempotent allows sending a POST again if a reused connection turns out to be closed.
	Idempotent bool
	// HeaderTimeout limits the wait for the response header, and StallTimeout each wait for
	// more of the body. Default 30 s.
	HeaderTimeout, StallTimeout time.Duration
}

// StatusError is a response with a status other than 200.
type StatusError struct {
	Status  int
	Header  http.Header
	Message string // the start of the body
}

func (e *StatusError) Error() string {
	return cmp.Or(e.Message, fmt.Sprintf("%d %s", e.Status, http.StatusText(e.Status)))
}

// Client calls other nodes with one Protocol. It is safe for concurrent use.
type Client struct {
	protocol  Protocol
	transport *http.Transport
}

// NewClient returns a Client. dialer may be nil on a node that never calls another.
func NewClient(dialer Dialer, p Protocol) *Client {
	return &Client{protocol: p, transport: &http.Transport{
		MaxConnsPerHost: cmp.Or(p.ConnectionsMax, connectionsMax), MaxIdleConnsPerHost: connectionsMax,
		IdleConnTimeout: clientIdleTimeout, DisableCompression: true, MaxResponseHeaderBytes: http.DefaultMaxHeaderBytes,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			node, _ := hex.DecodeString(strings.TrimSuffix(address, ":80")) // encoded by Request.build
			return dialer.Dial(ctx, string(node), p.Name)
		},
	}}
}

// Close closes the idle connections.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// Call sends a request and decodes the JSON response into result, unless result is nil.
func (c *Client) Call(ctx context.Context, node string, r Request, result any) error {
	resp, err := c.Do(ctx, node, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	limit := cmp.Or(c.protocol.ResponseBytesMax, jsonBytesMax)
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if int64(len(body)) > limit {
		return fmt.Errorf("the response is larger than %d bytes", limit)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(body, result)
}

// Do sends a request and returns a response with status 200, whose body may have any size and
// must be closed. Another status is a *StatusError. See also ErrUnsupported and ErrNotLive.
func (c *Client) Do(ctx context.Context, node string, r Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(cmp.Or(r.HeaderTimeout, callTimeout), func() { cancel(ErrTimeout) })
	defer timer.Stop()
	var resp *http.Response
	req, err := r.build(ctx, node)
	if err == nil {
		resp, err = c.transport.RoundTrip(req)
	}
	if err != nil {
		cancel(nil)
		return nil, err
	}
	resp.Body = &responseBody{body: resp.Body, stallTimeout: cmp.Or(r.StallTimeout, callTimeout), timer: timer, cancel: cancel}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	message, _ := io.ReadAll(io.LimitReader(resp.Body, errorBytesMax)) // ignore read errors: the status is enough
	return nil, &StatusError{Status: resp.StatusCode, Header: resp.Header, Message: string(bytes.TrimSpace(message))}
}

func (r Request) build(ctx context.Context, node string) (req *http.Request, err error) {
	var body []byte
	if r.Body != nil {
		if body, err = json.Marshal(r.Body); err != nil {
			return nil, err
		}
	}
	url := "http://" + hex.EncodeToString([]byte(node)) + r.Path // a node name need not be a valid host name
	if req, err = http.NewRequestWithContext(ctx, cmp.Or(r.Method, http.MethodPost), url, bytes.NewReader(body)); err != nil {
		return nil, err
	}
	if r.Header != nil {
		req.Header = r.Header
	}
	if r.Idempotent {
		req.Header = req.Header.Clone()
		req.Header["Idempotency-Key"] = nil // a signal to net/http; it is not sent
	}
	return req, nil
}

// responseBody fails with ErrTimeout if the other node stalls.
type responseBody struct {
	body         io.ReadCloser
	stallTimeout time.Duration
	timer        *time.Timer
	cancel       context.CancelCauseFunc
}

// AllowSilence turns the stall timeout off.
func (b *responseBody) AllowSilence() { b.stallTimeout = math.MaxInt64 }

func (b *responseBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.stallTimeout)
	defer b.timer.Stop()
	return b.body.Read(p)
}

func (b *responseBody) Close() error {
	b.cancel(nil) // closes the connection unless the body was read to its end
	return b.body.Close()
}

// Result is the outcome of CallAll for one node.
type Result[T any] struct {
	Node  string
	Value T // zero if Err is set
	Err   error
}

// CallAll sends a request to all nodes concurrently and returns their JSON responses in the
// order of nodes. It waits for the slowest node, so ctx should have a deadline.
func CallAll[T any](ctx context.Context, c *Client, nodes []string, r Request) []Result[T] {
	results := make([]Result[T], len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() {
			results[i].Node = node
			if err := c.Call(ctx, node, r, &results[i].Value); err != nil {
				results[i] = Result[T]{Node: node, Err: err}
			}
		})
	}
	calls.Wait()
	return results
}
