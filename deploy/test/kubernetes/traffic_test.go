package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// origin responds with the request path, and counts requests. Every path except /uncached is cacheable.
type origin struct {
	*httptest.Server
	mu       sync.Mutex
	requests map[string]int
	client   string // the last X-Forwarded-For
}

func startOrigin(t *testing.T) *origin {
	listener, err := net.Listen("tcp", gateway+":0")
	check(t, err)
	o := &origin{requests: map[string]int{}}
	o.Server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: o}}
	o.Start()
	t.Cleanup(o.Close)
	return o
}

func (o *origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	o.requests[r.URL.Path]++
	o.client = r.Header.Get("X-Forwarded-For")
	o.mu.Unlock()
	w.Header().Set("Cache-Control", "max-age=3600")
	if r.URL.Path == "/uncached" {
		w.Header().Set("Cache-Control", "no-store")
	}
	fmt.Fprint(w, r.URL.Path)
}

// count returns the number of requests for paths with a prefix.
func (o *origin) count(prefix string) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for path, requests := range o.requests {
		if strings.HasPrefix(path, prefix) {
			n += requests
		}
	}
	return n
}

func (o *origin) lastClient() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.client
}

// client opens a connection for each request, so it never retries.
var client = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// get requests a path of www.example.com from an address. The response must be a 200 with this body.
func get(address, path, want string) error {
	return getFromHost(address, "www.example.com", path, want)
}

// getFromHost is like get, for any host.
func getFromHost(address, host, path, want string) error {
	request, err := http.NewRequest(http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return err
	}
	request.Host = host
	stage := "not connected" // a timeout does not say whether the request reached a pod
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		stage = "connected from " + info.Conn.LocalAddr().String()
	}}
	response, err := client.Do(request.WithContext(httptrace.WithClientTrace(context.Background(), trace)))
	if err != nil {
		return fmt.Errorf("%s: %w", stage, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && (response.StatusCode != http.StatusOK || string(body) != want) {
		err = fmt.Errorf("%s%s at %s: %s, %.200q", host, path, address, response.Status, body)
	}
	return err
}

// every calls f at an interval until the returned function is called or the test ends.
func every(t *testing.T, interval time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ticks := time.Tick(interval); ctx.Err() == nil; <-ticks {
			f()
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// underLoad sends 20 requests a second, half of them uncacheable, while event runs and until atLeast
// have been sent. None may fail.
func underLoad(t *testing.T, atLeast int64, address func() (string, error), event func()) {
	t.Helper()
	var (
		sent     atomic.Int64
		inFlight sync.WaitGroup
		mu       sync.Mutex
		failures []error
	)
	stop := every(t, 50*time.Millisecond, func() {
		path := "/uncached"
		if n := sent.Add(1); n%2 == 0 {
			path = fmt.Sprintf("/cached/%d", n/2%50)
		}
		inFlight.Go(func() {
			to, err := address()
			if err == nil {
				err = get(to, path, path)
			}
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				failures = append(failures, fmt.Errorf("%s: %w", time.Now().Format(time.TimeOnly), err))
			}
		})
	})
	event()
	check(t, retry(patience, func() error {
		if n := sent.Load(); n < atLeast {
			return fmt.Errorf("only %d requests were sent", n)
		}
		return nil
	}))
	stop()
	inFlight.Wait()
	t.Logf("%d of %d requests failed", len(failures), sent.Load())
	check(t, errors.Join(failures[:min(len(failures), 20)]...))
}

// A balancer simulates a cloud load balancer for the Service edge. It has one external address routed
// to each node, and uses the addresses whose node passes kube-proxy's health check.
type balancer struct {
	addresses []string
	healthy   atomic.Pointer[[]string]
	turn      atomic.Int64
}

var lastExternal atomic.Int32

func startBalancer(t *testing.T, o *operator) *balancer {
	b := &balancer{}
	b.healthy.Store(new([]string))
	var ingress []string
	for _, n := range nodes {
		address := fmt.Sprintf("198.51.100.%d", lastExternal.Add(1))
		o.run(t, "ip route add "+address+" via "+n.address())
		b.addresses, ingress = append(b.addresses, address), append(ingress, fmt.Sprintf(`{"ip": %q}`, address))
	}
	o.kubectl(t, `patch service edge --subresource status --type merge -p '{"status": {"loadBalancer": {"ingress": [`+strings.Join(ingress, ",")+`]}}}'`)
	awaitEndpoints(t, b.addresses)
	port := o.kubectl(t, "get service edge -o jsonpath={.spec.healthCheckNodePort}", `^\d+$`)
	probe := &http.Client{Timeout: 3 * time.Second, Transport: client.Transport} // a round must end within drain_delay
	every(t, time.Second, func() {
		var healthy []string
		for i, n := range nodes {
			if response, err := probe.Get("http://" + n.address() + ":" + port + "/healthz"); err == nil {
				if response.Body.Close(); response.StatusCode == http.StatusOK {
					healthy = append(healthy, b.addresses[i])
				}
			}
		}
		b.healthy.Store(&healthy)
	})
	b.awaitAll(t)
	return b
}

// awaitEndpoints waits until kube-proxy passes connections for each address to a pod.
func awaitEndpoints(t *testing.T, addresses []string) {
	t.Helper()
	for _, address := range addresses {
		check(t, retry(patience, func() error {
			conn, err := net.DialTimeout("tcp", address+":80", 2*time.Second)
			if err == nil {
				conn.Close()
			}
			return err
		}))
	}
}

func (b *balancer) awaitAll(t *testing.T) {
	t.Helper()
	check(t, retry(patience, func() error {
		if healthy := *b.healthy.Load(); len(healthy) < len(nodes) {
			return fmt.Errorf("only %v are healthy", healthy)
		}
		return nil
	}))
}

func (b *balancer) next() (string, error) {
	healthy := *b.healthy.Load()
	if len(healthy) == 0 {
		return "", errors.New("the load balancer has no healthy node")
	}
	return healthy[int(b.turn.Add(1))%len(healthy)], nil
}
