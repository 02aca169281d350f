package pool

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestHostNamedUnixIsNoSocket(t *testing.T) {
	e := Endpoint{Address: "UNIX"}.withPort(80)
	if e.Address != "unix:80" || e.IsSocket() {
		t.Errorf("got %q, socket: %v; want the host and port unix:80", e.Address, e.IsSocket())
	}
}

func TestDialWaitsOnlyForAFullBacklog(t *testing.T) {
	const timeout = 5 * time.Second
	for _, test := range []struct {
		name, address string
		failure       error
		lasts         time.Duration
		want          error
		wantWait      time.Duration
	}{
		{"a brief burst", "unix:/a", syscall.EAGAIN, time.Millisecond, nil, time.Millisecond},
		{"a long burst", "unix:/a", syscall.EAGAIN, 4 * time.Second, nil, 4 * time.Second},
		{"a frozen server", "unix:/a", syscall.EAGAIN, time.Hour, context.DeadlineExceeded, timeout},
		{"a missing socket", "unix:/a", syscall.ENOENT, time.Second, syscall.ENOENT, 0},
		{"TCP", "unix:80", syscall.EAGAIN, time.Second, syscall.EAGAIN, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			start := time.Now()
			dials := 0
			dial := func(context.Context, string, string) (net.Conn, error) {
				dials++
				if time.Since(start) < test.lasts {
					return nil, &net.OpError{Op: "dial", Err: test.failure}
				}
				return nil, nil
			}
			_, err := DialEndpoint(ctx, dial, "tcp", test.address)
			waited := time.Since(start)
			latest := test.wantWait + min(2*test.wantWait, 2*backlogPauseMax)
			if !errors.Is(err, test.want) || waited < test.wantWait || waited > latest {
				t.Errorf("%s: got %v after %v, want %v after %v to %v", test.name, err, waited, test.want, test.wantWait, latest)
			}
			if test.want == context.DeadlineExceeded && !strings.Contains(err.Error(), "the backlog of /a is full") {
				t.Errorf("%s: got %q, want it to name the backlog", test.name, err)
			}
			if dials > 40 {
				t.Errorf("%s: %d dials, want at most 40", test.name, dials)
			}
		})
	}
}
