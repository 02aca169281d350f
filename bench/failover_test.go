package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// fakeProxy answers each request after a delay.
type fakeProxy struct {
	delay  time.Duration
	status int
	body   string
}

func (p fakeProxy) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(p.delay):
		return &http.Response{StatusCode: p.status, Body: io.NopCloser(strings.NewReader(p.body))}, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// socketlessEndpoints returns endpoints that are up, and can crash but not start again.
func socketlessEndpoints(n int) []*mockEndpoint {
	var endpoints []*mockEndpoint
	for range n {
		endpoints = append(endpoints, &mockEndpoint{state: stateUp})
	}
	return endpoints
}

func TestCellCountsFailedAndSlowRequests(t *testing.T) {
	event := originEvent{steps: []eventStep{{10, 0, stateCrashed}, {30, 1, stateCrashed}}}
	for _, tt := range []struct {
		name      string
		endpoints int
		proxy     fakeProxy
		want      requestCounts
	}{
		{"good answers", 2, fakeProxy{slowRequestMin - 1, 200, endpointBody}, requestCounts{}},
		{"slow answers", 2, fakeProxy{slowRequestMin, 200, endpointBody}, requestCounts{slow: 300}},
		{"errors until the only endpoint is down", 1, fakeProxy{0, 503, endpointBody}, requestCounts{failed: 50}},
		{"errors until both are down", 2, fakeProxy{0, 503, endpointBody}, requestCounts{failed: 150}},
		{"wrong bodies", 2, fakeProxy{0, 200, "o"}, requestCounts{failed: 150}},
		{"no answers", 2, fakeProxy{time.Hour, 200, endpointBody}, requestCounts{failed: 150, slow: 300}},
	} {
		synctest.Test(t, func(t *testing.T) {
			cell := &failoverCell{
				event:     event,
				endpoints: socketlessEndpoints(tt.endpoints),
				transport: tt.proxy,
			}
			err := cell.play(t.Context(), time.Now())
			if err != nil || cell.counts != tt.want || cell.lag != 0 {
				t.Errorf("%s: got %v, %v late, error %v; want %v on time", tt.name, cell.counts, cell.lag, err, tt.want)
			}
		})
	}
}

func TestCellReportsThatItIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cell := &failoverCell{transport: fakeProxy{}}
		err := cell.play(t.Context(), time.Now().Add(-3*time.Second))
		if err != nil || cell.lag != 3*time.Second {
			t.Errorf("got a lag of %v and error %v, want 3s", cell.lag, err)
		}
	})
}

func TestRequestThatTheClientRepeatsHasFailed(t *testing.T) {
	var requests atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 2 {
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, endpointBody)
	}))
	defer proxy.Close()
	cell := &failoverCell{proxyAddr: proxy.Listener.Addr().String(), transport: proxy.Client().Transport}
	for n, want := range []int{0, 1, 1} {
		cell.countRequest(t.Context(), 0, true)
		if cell.counts.failed != want {
			t.Errorf("after request %d: got %d failed, want %d", n+1, cell.counts.failed, want)
		}
	}
}

func TestEndpointFailsAndReturns(t *testing.T) {
	cell, err := startCell(failoverCase{setup: originSetup{endpoints: 1}}, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer cell.close()
	endpoint := cell.endpoints[0]
	cell.proxyAddr = endpoint.address
	cell.transport = &http.Transport{DisableKeepAlives: true}
	checkIn := func(state endpointState, patience time.Duration) error {
		if err := endpoint.setState(state); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if state == stateDead { // unlike a hanging endpoint, it must not even accept a connection
			_, err := new(net.Dialer).DialContext(ctx, "tcp", cell.proxyAddr)
			return err
		}
		return cell.exchange(ctx, cellRequest{method: http.MethodGet, path: healthPath})
	}
	refused := func(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }
	got500 := func(err error) bool { return err != nil && strings.Contains(err.Error(), "500 Internal") }
	got503 := func(err error) bool { return err != nil && strings.Contains(err.Error(), "503 Service") }
	timedOut := func(err error) bool {
		var netErr net.Error
		return errors.As(err, &netErr) && netErr.Timeout()
	}
	for _, tt := range []struct {
		state    endpointState
		patience time.Duration
		want     string
		matches  func(error) bool
	}{
		{stateStopped, time.Minute, "a refusal", refused},
		{stateCrashed, time.Minute, "a refusal", refused},
		{stateFailing, time.Minute, "500", got500},
		{stateUnavailable, time.Minute, "503", got503},
		{stateHanging, 20 * time.Millisecond, "a timeout", timedOut},
		{stateDead, 20 * time.Millisecond, "a timeout", timedOut},
	} {
		if err := checkIn(tt.state, tt.patience); !tt.matches(err) {
			t.Errorf("state %d: got %v, want %s", tt.state, err, tt.want)
		}
		if err := checkIn(stateUp, time.Minute); err != nil {
			t.Errorf("after state %d: got %v, want an answer", tt.state, err)
		}
	}
}

func TestFailoverTotalsAreSumsOfMedians(t *testing.T) {
	rounds := []failoverRound{
		{{{100, 0}, {21, 9}, {5, 6}}, {{200, 3}, {42, 0}, {10, 2}}},
		{{{102, 0}, {90, 7}, {5, 6}}, {{204, 4}, {40, 0}, {10, 2}}},
		{{{300, 1}, {20, 8}, {5, 6}}, {{205, 5}, {43, 0}, {10, 2}}},
	}
	cases := failoverCases()
	r := &result{
		Topic:   "failover",
		Columns: []string{"", "edge", "nginx", "ratio to nginx"},
		Rows:    failoverRows([]failoverCase{cases[0], cases[1], cases[26]}, rounds),
	}
	manual, others := pages([]*result{r})
	text := manual + others
	for _, want := range []string{
		"| failed requests while origins fail | nginx 0.50 |\n",
		"| slow requests while origins fail | **nginx 2.00** |\n",
		"| two endpoints, impatient: hang | 5 / 6 | 10 / 2 |  |\n",
		"| failed requests, basic cells | 123 | 246 | 0.50 |\n| slow requests, basic cells | 8 | 4 | 2.00 |\n" +
			"| failed requests, further cells | 5 | 10 | 0.50 |\n| slow requests, further cells | 6 | 2 | 3.00 |\n" +
			"| one endpoint: restart | 102 / 0 | 204 / 4 |  |\n| one endpoint: hang | 21 / 8 | 42 / 0 |  |\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("want\n%sin\n%s", want, text)
		}
	}
}

func TestImpatientClientsGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cell := &failoverCell{transport: fakeProxy{shortPatience + 1, 200, endpointBody}}
		cell.variant.impatient = true
		cell.countRequest(t.Context(), 0, true)
		if want := (requestCounts{failed: 1, slow: 1}); cell.counts != want {
			t.Errorf("got %v, want %v", cell.counts, want)
		}
	})
}
