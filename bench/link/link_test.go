package link

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"net"
	"os/exec"
	"testing"
	"time"
)

func TestRateAndQueue(t *testing.T) {
	p := Profile{RoundTrip: 100 * time.Millisecond, Mbits: 8, Queue: 5 * time.Millisecond}
	l, now := lane{random: rand.New(rand.NewPCG(1, 1))}, time.Now()
	for i := range 10 {
		arrival, ok := l.admit(p, now, 1000)
		if ok != (i <= 5) || ok && arrival.Sub(now) != time.Duration(51+i)*time.Millisecond {
			t.Errorf("packet %d: delivered %v, after %v", i, ok, arrival.Sub(now))
		}
	}
}

func TestLoss(t *testing.T) {
	l, lost := lane{random: rand.New(rand.NewPCG(1, 1))}, 0
	for i := range int64(100_000) {
		if _, ok := l.admit(Profile{Mbits: 8, Loss: 0.015}, time.Unix(i, 0), 1000); !ok {
			lost++
		}
	}
	if lost < 1400 || lost > 1600 {
		t.Errorf("lost %d packets, want about 1,500", lost)
	}
}

func TestConnectTakesARoundTrip(t *testing.T) {
	const roundTrip = 80 * time.Millisecond
	l, err := New(Profile{RoundTrip: roundTrip, Mbits: 10, Queue: roundTrip})
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, exec.ErrNotFound) {
		t.Skip("SKIPPED:", err)
	} else if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var server net.Listener
	if err := l.Far.Do(func() (err error) { server, err = net.Listen("tcp", FarAddress+":80"); return err }); err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	start := time.Now()
	err = l.Near.Do(func() error {
		c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: LaneAddress(7)}, Timeout: time.Minute}).Dial("tcp", FarAddress+":80")
		if err != nil {
			return err
		}
		return c.Close()
	})
	if took := time.Since(start); err != nil || took < roundTrip {
		t.Errorf("connected after %v: %v", took, err)
	}
	var from net.IP
	err = errors.Join(l.SetDefaultLane(9), l.Near.Do(func() error {
		c, err := net.DialTimeout("tcp", FarAddress+":80", time.Minute)
		if err != nil {
			return err
		}
		from = c.LocalAddr().(*net.TCPAddr).IP
		return c.Close()
	}))
	if err != nil || !from.Equal(LaneAddress(9)) {
		t.Errorf("connected from %v, error %v, want the default lane %v", from, err, LaneAddress(9))
	}
}
