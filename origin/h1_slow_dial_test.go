package origin

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/origin/pool"
)

// threadPool returns a pool whose server has one thread, so that only the first dial succeeds.
func threadPool(t *testing.T) *h1Pool {
	cfg := Config{}.WithDefaults()
	stats := new(Stats)
	dialed := false
	dial := func(ctx context.Context, u *h1ConnRequest) (*h1Conn, error) {
		if dialed {
			ctx, stop := context.WithDeadline(ctx, u.deadline)
			defer stop()
			<-ctx.Done()
			return nil, ctx.Err()
		}
		dialed = true
		ours, _ := net.Pipe()
		return newH1Conn(ours, "", stats), nil
	}
	p := &h1Pool{cfg: &cfg, stats: stats, dial: dial, shares: pool.NewShares(&stats.ConnectionShares)}
	t.Cleanup(p.retire)
	return p
}

func TestSlowDialTakesAConnectionThatBecomesIdle(t *testing.T) {
	const s = time.Second
	for name, tt := range map[string]struct {
		busyFor  time.Duration // 0 if it is idle before the dial
		mustDial bool
		wantWait time.Duration
		wantConn bool
	}{
		"idle within the first second":  {s / 10, false, slowDialMin, true},
		"idle later":                    {3 * s, false, 3 * s, true},
		"idle later, after a resend":    {3 * s, true, 3 * s, true},
		"passed over as probably stale": {0, true, 5 * s, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := threadPool(t)
			u := &h1ConnRequest{client: new(clientConn), mustDial: tt.mustDial}
			first, _ := p.get(t.Context(), u)
			time.AfterFunc(tt.busyFor+s/2, func() { p.put(first, u.User) })
			sleep(s/2 + time.Nanosecond)
			began := time.Now()
			c, _ := p.get(t.Context(), u)
			want(t, name+": got the connection", c == first, tt.wantConn)
			want(t, name+": wait", time.Since(began).Round(time.Millisecond), tt.wantWait)
			want(t, name+": counted", p.stats.DialsReplaced.Load() == 1, tt.wantConn)
			want(t, name+": open connections", p.openConns, 1)
			want(t, name+": slow dials", len(p.slowDials), 0)
		})
	}
}

func TestSlowDialTakesNoConnectionOfAnotherClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := threadPool(t)
		address := netip.MustParseAddrPort("192.0.2.1:1000")
		owner := &h1ConnRequest{client: &clientConn{remote: address, number: 1}}
		pinned, _ := p.get(t.Context(), owner)
		pinned.owner = *owner.client
		othersConn := make(chan *h1Conn)
		go func() {
			c, _ := p.get(t.Context(), &h1ConnRequest{client: &clientConn{remote: address, number: 2}})
			othersConn <- c
		}()
		sleep(time.Millisecond) // the other client's dial is the older one
		time.AfterFunc(2*slowDialMin, func() { p.put(pinned, owner.User) })
		ownersConn, _ := p.get(t.Context(), owner)
		want(t, "the owner got the connection", ownersConn == pinned, true)
		want(t, "the other client got none", <-othersConn == nil, true)
	})
}
