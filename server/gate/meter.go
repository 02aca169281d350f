package gate

// meter.go finds clients that are too slow, for all engines: slower than
// limits.min_rate, averaged over limits.stall_timeout of waiting for them at a time.
// Time in which nothing is to be sent or read does not count.

import (
	"encoding/binary"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ErrTooSlow is what reads and writes fail with whose client is too slow.
var ErrTooSlow error = tooSlowError{}

type tooSlowError struct{}

func (tooSlowError) Error() string   { return "the client is slower than limits.min_rate" }
func (tooSlowError) Unwrap() error   { return os.ErrDeadlineExceeded }
func (tooSlowError) Timeout() bool   { return true }
func (tooSlowError) Temporary() bool { return false }

// Meter measures one direction of a message. The zero value is ready.
type Meter struct {
	waited time.Duration
	bytes  int64
}

// Moved notes bytes that went without waiting.
func (m *Meter) AddBytes(n int) { m.bytes += int64(n) }

// Left is how much longer one may wait before the client's speed is looked at.
func (m *Meter) Remaining(limits *Limits) time.Duration { return limits.StallTimeout - m.waited }

// Waited notes a wait and reports whether the client turns out to be too slow.
func (m *Meter) AddWait(d time.Duration, limits *Limits) (slow bool) {
	if m.waited += d; m.waited < limits.StallTimeout {
		return false
	}
	slow = belowMinRate(m.bytes, m.waited, limits)
	*m = Meter{}
	return slow
}

func belowMinRate(bytes int64, waited time.Duration, limits *Limits) bool {
	return float64(bytes) < float64(limits.MinRate)*waited.Seconds()
}

// Deadline is the earlier one of the engine's and of a handler's. Set must be set
// before the first use.
type Deadline struct {
	Set     func(time.Time) error
	mu      sync.Mutex
	engine  time.Time
	handler time.Time
}

// SetOurs sets the engine's; the zero time is none.
func (d *Deadline) SetForEngine(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.engine = t
	_ = d.apply() // of a closed connection: reading and writing say it
}

// SetUser sets the handler's.
func (d *Deadline) SetForHandler(t time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.handler = t
	return d.apply()
}

func (d *Deadline) apply() error {
	if d.handler.IsZero() || !d.engine.IsZero() && d.engine.Before(d.handler) {
		return d.Set(d.engine)
	}
	return d.Set(d.handler)
}

// Restore sets the deadline again after somebody else has changed it on the connection.
func (d *Deadline) Restore() {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = d.apply() // as above
}

// Clear forgets what a handler has set.
func (d *Deadline) Clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.handler.IsZero() {
		d.handler = time.Time{}
		_ = d.apply() // as above
	}
}

// UserPassed reports whether the handler's has passed.
func (d *Deadline) HandlerExpired() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.handler.IsZero() && !time.Now().Before(d.handler)
}

// WriteMeter measures what the client of a TCP connection takes while writes wait for
// it. That is what it has acknowledged, for the socket's buffer hides the rest. Writes
// only note their beginning and end; a timer looks.
type WriteMeter struct {
	listener *Listener
	socket   syscall.RawConn // nil where there is none: what was written counts
	onSlow   func()

	mu          sync.Mutex // guards what follows
	timer       *time.Timer
	armed       bool
	closed      bool
	slow        bool
	writeStart  time.Time     // of the write under way, zero for none
	waited      time.Duration // by writes since taken was noted
	hasBaseline bool          // taken is noted
	baseline    uint64
	sent        uint64 // by writes that have ended
}

// Init prepares for the connection c. cut is called once, on another
// goroutine, when the client is too slow; it must end a write under way.
func (m *WriteMeter) Init(l *Listener, c net.Conn, onSlow func()) {
	m.listener, m.onSlow = l, onSlow
	if tcp := UnderlyingTCP(c); tcp != nil {
		m.socket, _ = tcp.SyscallConn() // fails where it is closed, which writing shows
	}
}

// TCPBelow returns the TCP connection below c, nil where there is none.
func UnderlyingTCP(c net.Conn) *net.TCPConn {
	for {
		switch below := c.(type) {
		case *net.TCPConn:
			return below
		case interface{ NetConn() net.Conn }:
			c = below.NetConn()
		default:
			return nil
		}
	}
}

// Begin notes that a write begins that may wait.
func (m *WriteMeter) Begin() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writeStart = time.Now()
	if !m.armed && !m.closed {
		m.arm(m.listener.Limits().StallTimeout / 2)
	}
}

// End notes that it has ended after n bytes, and reports whether the client is too slow.
func (m *WriteMeter) End(n int64) (slow bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waited += time.Since(m.writeStart)
	m.writeStart = time.Time{}
	m.sent += uint64(n)
	return m.slow
}

// Close ends the measuring.
func (m *WriteMeter) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	if m.timer != nil {
		m.timer.Stop()
	}
}

func (m *WriteMeter) arm(d time.Duration) {
	m.armed = true
	if m.timer == nil {
		m.timer = time.AfterFunc(d, m.onTimer)
	} else {
		m.timer.Reset(d)
	}
}

// look is the timer's. It goes on as long as writes are under way.
func (m *WriteMeter) onTimer() {
	if m.check(m.listener.Limits()) {
		m.onSlow()
	}
}

// check reports whether the client turns out to be too slow.
func (m *WriteMeter) check(limits *Limits) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.armed = false
	if m.closed || m.slow {
		return false
	}
	writing := !m.writeStart.IsZero()
	if writing {
		now := time.Now()
		m.waited += now.Sub(m.writeStart)
		m.writeStart = now
	}
	if !m.hasBaseline || m.waited >= limits.StallTimeout {
		acked := m.acknowledged()
		if m.hasBaseline && belowMinRate(int64(acked-m.baseline), m.waited, limits) {
			m.slow = true
			return true
		}
		m.hasBaseline, m.baseline, m.waited = true, acked, 0
	}
	if writing {
		m.arm(max(limits.StallTimeout-m.waited, limits.StallTimeout/4))
	}
	return false
}

// acknowledged returns a number that grows with each byte that the client has taken.
func (m *WriteMeter) acknowledged() uint64 {
	if m.socket == nil {
		return m.sent
	}
	n := m.baseline
	_ = m.socket.Control(func(fd uintptr) { // a closed connection acknowledges nothing more
		if acked, ok := acknowledgedMPTCP(int(fd)); ok {
			n = acked
		} else if info, err := unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO); err == nil {
			n = info.Bytes_acked
		}
	})
	return n
}

// acknowledgedOverPaths is for Multipath TCP, where TCP_INFO tells of the first path
// alone: the client may have left that for another network. false: it is plain TCP.
func acknowledgedMPTCP(fd int) (uint64, bool) {
	const ( // struct mptcp_info of linux/mptcp.h
		flagsAt      = 8
		sndUnaAt     = 24
		flagFallback = 1
		mptcpInfo    = 1 // MPTCP_INFO
	)
	info, err := unix.GetsockoptTCPInfo(fd, unix.SOL_MPTCP, mptcpInfo) // any structure with enough room serves
	if err != nil {
		return 0, false
	}
	b := (*[sndUnaAt + 8]byte)(unsafe.Pointer(info))
	return binary.NativeEndian.Uint64(b[sndUnaAt:]), binary.NativeEndian.Uint32(b[flagsAt:])&flagFallback == 0
}
