package main

// failover_cell.go plays one event under steady traffic, and counts the requests that suffer.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	requestsPerSecond = 5
	requestGap        = time.Second / requestsPerSecond
	requestsPerEvent  = int(eventLength / requestGap)
	slowRequestMin    = 2 * time.Second
	// clientPatience also limits a cell to 125 requests at once.
	clientPatience = 25 * time.Second
	shortPatience  = 3 * time.Second
)

// requestCounts counts the requests that suffered. One request can be both failed and slow.
type requestCounts struct{ failed, slow int }

func (c requestCounts) String() string { return fmt.Sprintf("%d / %d", c.failed, c.slow) }

// failoverCell is one case behind one proxy.
type failoverCell struct {
	failoverCase
	name      string // of the cell's origin in the proxy's configuration
	endpoints []*mockEndpoint
	proxyAddr string
	transport http.RoundTripper
	lag       time.Duration // how late a request was sent at most

	mu     sync.Mutex
	counts requestCounts
}

// startCell starts the endpoints of a cell. Each has its own loopback address, so that no connection takes its
// port while it is down.
func startCell(c failoverCase, proxy, number int) (*failoverCell, error) {
	cell := &failoverCell{
		failoverCase: c,
		name:         fmt.Sprint("cell", number),
		transport:    &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 128},
	}
	for i := range c.setup.endpoints {
		address := fmt.Sprintf("127.%d.%d.%d:0", 100+proxy, number, 1+i)
		endpoint := &mockEndpoint{address: address}
		if err := endpoint.setState(stateUp); err != nil {
			cell.close()
			return nil, err
		}
		cell.endpoints = append(cell.endpoints, endpoint)
	}
	return cell, nil
}

func (c *failoverCell) close() {
	(&http.Client{Transport: c.transport}).CloseIdleConnections()
	for _, endpoint := range c.endpoints {
		endpoint.close()
	}
}

func (c *failoverCell) host() string { return c.name + ".test" }

// play takes the endpoints through the event, and returns when all requests have ended.
func (c *failoverCell) play(ctx context.Context, start time.Time) error {
	var requests sync.WaitGroup
	defer requests.Wait()
	for n := range requestsPerEvent {
		elapsed := time.Duration(n) * requestGap
		due := start.Add(elapsed)
		select {
		case <-time.After(time.Until(due)):
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := c.takeSteps(elapsed); err != nil {
			return err
		}
		c.lag = max(c.lag, time.Since(due))
		answerable := slices.ContainsFunc(c.endpoints, (*mockEndpoint).isUp)
		requests.Go(func() { c.countRequest(ctx, n, answerable) })
	}
	return nil
}

// takeSteps takes the steps that are due at this time of the event.
func (c *failoverCell) takeSteps(elapsed time.Duration) error {
	for _, step := range c.event.steps {
		if time.Duration(step.second)*time.Second != elapsed || step.endpoint >= len(c.endpoints) {
			continue
		}
		if err := c.endpoints[step.endpoint].setState(step.state); err != nil {
			return err
		}
	}
	return nil
}

// countRequest sends the n-th request. A failure is the proxy's only if the request was answerable.
func (c *failoverCell) countRequest(ctx context.Context, n int, answerable bool) {
	began := time.Now()
	err := c.exchange(ctx, c.trafficRequest(n))
	took := time.Since(began)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && answerable {
		c.counts.failed++
	}
	if took >= slowRequestMin {
		c.counts.slow++
	}
}

// cellRequest is a request of a cell's client.
type cellRequest struct{ method, path, body string }

// trafficRequest returns the n-th request. A cacheable URL returns every 4 s and is fresh for 6 s, so half of
// its requests are hits.
func (c *failoverCell) trafficRequest(n int) cellRequest {
	if c.variant.oneURL {
		return cellRequest{http.MethodPost, "/graphql", "a=1"}
	}
	switch n % 5 {
	case 0, 2:
		return cellRequest{http.MethodGet, fmt.Sprint(cacheablePrefix, n%(4*requestsPerSecond)), ""}
	case 1, 3:
		return cellRequest{http.MethodGet, fmt.Sprint("/private/", n%23), ""}
	default:
		return cellRequest{http.MethodPost, fmt.Sprint("/form/", n%3), "a=1"}
	}
}

// exchange fails unless the first attempt gets an endpoint's whole response.
func (c *failoverCell) exchange(ctx context.Context, r cellRequest) error {
	patience := clientPatience
	if c.variant.impatient {
		patience = shortPatience
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// net/http silently repeats a GET if the proxy closes a reused connection instead of answering.
	attempts := 0
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GetConn: func(string) { attempts++ }})
	req, err := http.NewRequestWithContext(ctx, r.method, "http://"+c.proxyAddr+r.path, strings.NewReader(r.body))
	if err != nil {
		return err
	}
	req.Host = c.host()
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK || string(body) != endpointBody || attempts > 1 {
		return fmt.Errorf("%s: got %s with %q in attempt %d", req.Host, resp.Status, body, attempts)
	}
	return nil
}
