package server

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"edgecdn/server/gate"
)

// bufferMeter records the largest capacity of a buffer passed to Write.
type bufferMeter struct {
	writeCounter
	largestCapacity int
}

func (m *bufferMeter) Write(p []byte) (int, error) {
	m.largestCapacity = max(m.largestCapacity, cap(p))
	return m.writeCounter.Write(p)
}

func TestCorkIsLimitedBySendBuffer(t *testing.T) {
	const record = 16 << 10
	body := make([]byte, 8*record)
	rand.Read(body)
	// The large case comes first, so that the pool could hand its buffer to the small one.
	for _, test := range []struct{ sendBuffer, writes, largest int }{{200 << 10, 1, 144 << 10}, {8 << 10, 8, 18 << 10}} {
		dialed, accepted := acceptOne(t)
		if err := accepted.SetWriteBuffer(test.sendBuffer); err != nil {
			t.Fatal(err)
		}
		received := make(chan []byte, 1)
		go func() { b, _ := io.ReadAll(dialed); received <- b }()
		meter := &bufferMeter{Conn: accepted}
		c := &conn{Conn: meter}
		c.Cork(len(body))
		for rest := body; len(rest) > 0; rest = rest[record:] {
			if _, err := c.Write(rest[:record:record]); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Uncork(); err != nil {
			t.Fatal(err)
		}
		c.Close()
		if intact := bytes.Equal(<-received, body); !intact || meter.writes != test.writes || meter.largestCapacity > test.largest {
			t.Errorf("%+v: intact %v, %d writes, a buffer of %d bytes", test, intact, meter.writes, meter.largestCapacity)
		}
	}
}

// congestionControl sets the algorithm unless name is empty, and returns the one in use.
func congestionControl(c *net.TCPConn, name string) string {
	socket, _ := c.SyscallConn()
	_ = socket.Control(func(fd uintptr) {
		if name != "" {
			_ = unix.SetsockoptString(int(fd), unix.SOL_TCP, unix.TCP_CONGESTION, name)
		}
		name, _ = unix.GetsockoptString(int(fd), unix.SOL_TCP, unix.TCP_CONGESTION)
	})
	return strings.TrimRight(name, "\x00")
}

func TestBBRFollowsTheSettingAndTheKernel(t *testing.T) {
	_, probe := acceptOne(t)
	congestionControl(probe, "reno")
	for setting, want := range map[*bool]string{nil: congestionControl(probe, "bbr"), new(false): "reno"} {
		e := start(t, setup{config: Config{HTTP: []string{"127.0.0.1:0"}, BBR: setting}})
		engine := e.newTCPEngine(&gate.Listener{Gate: e.gate}, "http[0]", nil, nil)
		_, accepted := acceptOne(t)
		congestionControl(accepted, "reno")
		admission, _ := e.gate.Connections.Admit()
		engine.negotiate(&conn{Conn: accepted, connections: e.gate.Connections}, admission)
		admission.Release()
		if got := congestionControl(accepted, ""); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
