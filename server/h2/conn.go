package h2

// conn.go is the loop of a connection, its timers and its end.
//
//	settled -> preface read -> frames ... -> drain: GOAWAY(2^31-1), PING -> GOAWAY(last) -> no stream left -> closed
//	                                      -> failed: GOAWAY(code) -> closed
//	                                      -> lost

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"edgecdn/internal/buffers"
	"edgecdn/internal/poison"
	"edgecdn/message"
	"edgecdn/server/gate"
)

const (
	// idleInput is what a connection reads into until a frame needs more: most of
	// many connections are idle.
	smallInputBytes = 1 << 10
	inputBytesMax   = headerSize + frameBytesMax
	// Bytes of request bodies that a client may send ahead of their readers.
	streamWindow, connWindow = 1 << 20, 4 << 20
	// uploadWindow replaces streamWindow once a long body of known length is being read. It allows
	// 100 Mbit/s at 200 ms, and leaves room for other streams if the upload stalls.
	uploadWindow = 3 << 20
	// updateBytes is the least increment of a window. What is not returned yet reduces the rate.
	windowUpdateMin = 128 << 10
	// closedMax is how many closed streams are remembered: enough to tell late
	// frames from wrong ones (RFC 9113 5.1).
	closedMax = 128
	// drainGrace is how long a client may take to answer the PING of a drain.
	drainGrace = time.Second
	// newcomerGrace is how long one that comes during a drain may take to make a first
	// request, which is answered with GOAWAY beside it. Told before, some clients fail
	// that request instead of going elsewhere with it.
	firstRequestGrace = 5 * time.Second
)

// Stages of a drain.
type drainStage uint8

const (
	drainNone      drainStage = iota
	drainRequested            // by Drain
	drainAnnounced            // GOAWAY(2^31-1) is on its way
	drainFinal                // GOAWAY with the last stream is
)

type conn struct {
	engine     *Engine
	listener   *gate.Listener
	nc         net.Conn
	underlying net.Conn    // below TLS; closing it never waits
	cork       gate.Corker // the same, where it is one
	tlsBytes   gate.TLSWritten
	tls        *tls.ConnectionState
	client     netip.AddrPort
	local      netip.AddrPort
	altSvc     []byte // as a field line in HPACK
	ctx        context.Context
	cancel     context.CancelFunc

	mu        sync.Mutex // guards what follows
	now       time.Time  // when the loop last read
	writers   sync.WaitGroup
	writeDone sync.Cond // something was written, or nothing more will be

	// Reading.
	small           [smallInputBytes]byte
	large           *[inputBytesMax]byte // from the pool, nil while small serves
	in              []byte               // small or large
	r, w            int                  // unread bytes
	readDeadline    time.Time            // read deadline that is set
	deadlineExpired bool                 // that has passed, and is still set
	partialDeadline time.Time            // a partial frame or header block must be whole by then
	dataLeft        int                  // bytes of a DATA frame that are still to come
	padLeft         int                  // and of its padding
	dataTarget      *stream              // nil: nobody wants them
	dataEndStream   bool                 // END_STREAM
	gotSettings     bool                 // the first SETTINGS frame has come

	// Header blocks.
	hpack          decoder
	text           []byte // of decoded strings
	header         gate.Header
	block          []byte // collected, where CONTINUATION frames follow
	blockStreamID  uint32 // the stream that it is for, 0: none is open
	blockEndStream bool   // END_STREAM
	selfDep        bool   // it depends on itself
	continuations  int    // CONTINUATION frames so far
	fields         []message.Field

	// Writing.
	out           *buffers.Sized
	queue         *gate.SendQueue
	pendingResets []uint32        // streams to reset after out is written; see stopUpload
	batch         int             // see batchBytes; 0 after each write
	writing       bool            // somebody is
	writeMeter    gate.WriteMeter // by the client
	broken        bool            // nothing can be written any more
	streamErr     error           // streams fail with, once it is

	// Flow control.
	sendWindow    int64  // we may send
	initialWindow int64  // of each new stream
	recvWindow    int64  // the client may send
	recvCredit    int64  // to be given back to it
	tableUpdate   bool   // the next header block begins with a table size update (RFC 7541 4.2)
	noPriorities  uint32 // SETTINGS_NO_RFC7540_PRIORITIES + 1 once said

	// Streams.
	streams            map[uint32]*stream
	freeStreams        *stream // to be used again, linked by after; streams of handlers are not
	schedule           schedule
	parked             int               // of streams: hits that wait for windows
	orphans            int               // handlers at work whose streams are gone
	streamMax          int               // as announced
	extendedConnect    bool              // extended CONNECT is offered
	lastID             uint32            // the highest that the client has used
	lastProcessedID    uint32            // the highest that was taken up
	closed             [closedMax]uint32 // id<<1 | 1 where we reset it
	closedCount        int
	earlyPriorities    [8]earlyPriority // PRIORITY_UPDATE ahead of the request
	earlyPriorityCount int
	requests           int
	floods             budgets

	// Life.
	drain             drainStage
	openedDuringDrain bool // came during a drain, and has made no request yet
	drainDeadline     time.Time
	idleSince         time.Time
	nextParkedCheck   time.Time // parked streams are looked at
	failed            bool      // GOAWAY with an error is on its way
}

func newConn(e *Engine, nc net.Conn, state *tls.ConnectionState) *conn {
	c := &conn{
		engine: e, listener: e.listener, nc: nc, underlying: nc, tls: state,
		sendWindow: windowDefault, initialWindow: windowDefault, recvWindow: connWindow,
		streams: map[uint32]*stream{}, streamMax: e.listener.Limits().Streams, extendedConnect: e.listener.ExtendedConnect(),
	}
	c.ctx, c.cancel = context.WithCancel(e.listener.Requests())
	c.writeDone.L, c.streamErr = &c.mu, errLost
	if wrapper, ok := nc.(interface{ NetConn() net.Conn }); ok {
		c.underlying = wrapper.NetConn()
		c.cork, _ = c.underlying.(gate.Corker)
	}
	c.queue = gate.NewSendQueue(nc)
	c.queue.LimitUnsent(unsentMin)
	c.writeMeter.Init(e.listener, nc, func() {
		e.stats.TooSlow.Add(1)
		c.mu.Lock()
		c.markBroken(gate.ErrTooSlow)
		c.mu.Unlock()
		_ = c.underlying.Close() // ends a write under way
	})
	c.in = c.small[:]
	c.now = time.Now()
	c.idleSince = c.now
	c.client, c.local = gate.AddrPort(nc.RemoteAddr()), gate.AddrPort(nc.LocalAddr())
	if e.listener.AltSvc != "" {
		c.altSvc = appendField(nil, "alt-svc", e.listener.AltSvc)
	}
	return c
}

func (c *conn) run(draining bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.openedDuringDrain = draining
	c.sendPreface()
	if c.tls != nil && c.tls.Version < tls.VersionTLS12 { // RFC 9113 9.2
		c.fail(codeInadequateSecurity, "TLS is older than 1.2")
	}
	if c.readPreface() {
		for c.step() {
		}
	}
	c.finish()
}

func (c *conn) readPreface() bool {
	for have := 0; !c.failed; {
		for ; have < len(preface) && have < c.w; have++ {
			if c.in[have] != preface[have] {
				c.fail(codeProtocol, "missing connection preface")
				return false
			}
		}
		if have == len(preface) {
			c.r = have
			c.partialDeadline = time.Time{}
			return true
		}
		if !c.read(len(preface)) {
			return false
		}
	}
	return false
}

// step takes the next frame, or the part of a DATA frame that is here. It reports
// false when the connection has ended.
func (c *conn) step() bool {
	if c.failed || c.broken {
		return false
	}
	if c.pending() >= inlineBytes {
		c.flush()
		if !c.waitForSpace() {
			return false
		}
	}
	have := c.in[c.r:c.w]
	if c.dataLeft+c.padLeft > 0 {
		if len(have) == 0 {
			return c.read(min(c.dataLeft+c.padLeft, inputBytesMax))
		}
		c.r += c.consumeData(have)
		return true
	}
	if len(have) < headerSize {
		return c.read(headerSize)
	}
	h := parseHeader(have)
	need := headerSize + h.length
	switch {
	case h.length > frameBytesMax:
		c.fail(codeFrameSize, "a frame is too large")
		return false
	case h.kind == kindData:
		need = headerSize
		if h.has(flagPadded) && h.length > 0 {
			need++
		}
	}
	if len(have) < need {
		return c.read(need)
	}
	c.r += need
	c.handleFrame(&h, have[headerSize:need])
	if c.blockStreamID == 0 {
		c.partialDeadline = time.Time{}
	}
	return true
}

// read sends what is pending and reads until need bytes are there or something
// happens. It reports false when the connection has ended.
func (c *conn) read(need int) bool {
	c.flush()
	if c.broken || c.drained() {
		return false
	}
	c.makeSpace(need)
	partial := c.r < c.w || c.blockStreamID != 0 || !c.gotSettings
	if partial && c.partialDeadline.IsZero() && c.dataLeft+c.padLeft == 0 {
		c.partialDeadline = c.now.Add(c.listener.Limits().HeaderTimeout)
	}
	c.armReadDeadline()
	c.mu.Unlock()
	n, err := c.nc.Read(c.in[c.w:])
	c.mu.Lock()
	c.now = time.Now()
	c.w += n
	switch {
	case err != nil && errors.Is(err, os.ErrDeadlineExceeded):
		c.readDeadline, c.deadlineExpired = time.Time{}, true
		return c.checkTimeouts()
	case err != nil && n == 0:
		c.markBroken(errLost)
		return false
	}
	if due := c.nextDeadline(); !due.IsZero() && !c.now.Before(due) {
		return c.checkTimeouts()
	}
	return true
}

// makeSpace lets need bytes from c.from on be read into one piece.
func (c *conn) makeSpace(need int) {
	have := c.w - c.r
	switch {
	case have == 0 && need <= smallInputBytes && c.large != nil:
		poison.Put(&c.engine.inputs, c.large, c.large[:])
		c.large, c.in = nil, c.small[:]
	case c.large == nil && (need > smallInputBytes || c.w == smallInputBytes && have > 0):
		c.large = c.engine.inputs.Get().(*[inputBytesMax]byte)
		copy(c.large[:], c.in[c.r:c.w])
		c.in = c.large[:]
	case c.r > 0:
		copy(c.in, c.in[c.r:c.w])
	}
	c.r, c.w = 0, have
}

// due is when the loop must look around even if nothing comes; the zero time is
// never.
func (c *conn) nextDeadline() time.Time {
	var t time.Time
	sooner := func(u time.Time) {
		if !u.IsZero() && (t.IsZero() || u.Before(t)) {
			t = u
		}
	}
	sooner(c.partialDeadline)
	if c.drain == drainAnnounced {
		sooner(c.drainDeadline)
	}
	if c.openedDuringDrain {
		sooner(c.firstRequestDeadline())
	}
	if c.parked > 0 {
		sooner(c.nextParkedCheck)
	}
	if c.idle() {
		sooner(c.idleSince.Add(c.listener.Limits().IdleTimeout))
	}
	return t
}

func (c *conn) idle() bool { return len(c.streams) == 0 }

// arm sets the read deadline. Setting it costs, so one that comes early is kept:
// then the loop looks around in vain, and sets the next.
func (c *conn) armReadDeadline() {
	t := c.nextDeadline()
	switch {
	case c.drain == drainRequested:
		t = time.Unix(1, 0)
	case t.IsZero():
		if c.deadlineExpired { // else every Read would end at once
			c.deadlineExpired = false
			_ = c.nc.SetReadDeadline(t) // as below
		}
		return
	case !c.readDeadline.IsZero() && !c.readDeadline.After(t) && c.readDeadline.Sub(c.now) > t.Sub(c.now)/2:
		return
	}
	c.readDeadline, c.deadlineExpired = t, false
	_ = c.nc.SetReadDeadline(t) // where it fails, so does the Read
}

// wake has the loop look around.
func (c *conn) wake() {
	c.readDeadline = time.Unix(1, 0)
	_ = c.nc.SetReadDeadline(c.readDeadline) // where it fails, the Read has failed
}

// tick looks at everything that may be due.
func (c *conn) checkTimeouts() bool {
	limits := c.listener.Limits()
	reached := func(t time.Time) bool { return !t.IsZero() && !c.now.Before(t) }
	switch {
	case reached(c.partialDeadline):
		c.engine.stats.HeaderTimeouts.Add(1)
		c.terminate(codeEnhanceYourCalm, "a header or frame was not completed in time")
		return false
	case c.idle() && reached(c.idleSince.Add(limits.IdleTimeout)):
		c.engine.stats.Idle.Add(1)
		c.terminate(codeNoError, "")
		return false
	}
	if c.parked > 0 && reached(c.nextParkedCheck) {
		c.checkParked(limits)
	}
	switch {
	case c.drain == drainRequested, c.openedDuringDrain && reached(c.firstRequestDeadline()):
		c.goAway()
	case c.drain == drainAnnounced && reached(c.drainDeadline):
		c.finalGoAway()
	}
	return true
}

// Cut implements gate.Served.
func (c *conn) Abort() { _ = c.underlying.Close() } // the loop will see

// Drain implements gate.Served.
func (c *conn) Drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.drain == drainNone {
		c.drain = drainRequested
		c.wake()
	}
}

// newcomerBy is until when a first request is waited for.
func (c *conn) firstRequestDeadline() time.Time { return c.idleSince.Add(firstRequestGrace) }

// finished says whether a drained connection has nothing left to do.
func (c *conn) drained() bool { return c.drain == drainFinal && c.idle() && c.orphans == 0 }

// end says goodbye; fail does because of an error of the client's.
func (c *conn) terminate(reason code, detail string) {
	if c.failed || c.broken {
		return
	}
	c.failed = true
	c.commit(appendGoAway(c.begin(), c.lastProcessedID, reason))
	if detail != "" {
		c.listener.Log().Debug("HTTP/2 connection ended", "client", c.client, "reason", detail)
	}
}

func (c *conn) fail(reason code, detail string) {
	if !c.failed && !c.broken {
		c.engine.stats.ConnectionErrors.Add(1)
	}
	c.terminate(reason, detail)
}

// flooded ends the connection when a budget is spent. It reports true then.
func (c *conn) flooded(kind int) bool {
	if c.floods.spend(kind, c.now) {
		return false
	}
	if !c.failed {
		c.engine.stats.Floods[kind].Add(1)
	}
	c.terminate(codeEnhanceYourCalm, "flood: "+FloodNames[kind])
	return true
}

// lose notes that the connection is gone.
func (c *conn) markBroken(err error) {
	if c.broken {
		return
	}
	c.broken, c.streamErr = true, err
	c.cancel()
	c.writeDone.Broadcast()
	c.wake()
}

// finish ends what is under way, sends the last bytes and closes. A client that was
// served to the end may take its time with them; others get a moment.
func (c *conn) finish() {
	if c.drained() {
		c.flushAll()
		c.awaitDelivery()
	}
	c.cancel()
	for _, s := range c.streams {
		c.closeStream(s, c.streamErr)
	}
	closeTimer := time.AfterFunc(2*lingerTime, func() { _ = c.underlying.Close() })
	c.flushAll()
	if !c.broken {
		c.mu.Unlock()
		c.linger()
		c.mu.Lock()
	}
	closeTimer.Stop()
	c.writeMeter.Close()
	c.broken = true
	c.writeDone.Broadcast()
	_ = c.nc.Close() // Cut may have
	if c.large != nil {
		poison.Put(&c.engine.inputs, c.large, c.large[:])
		c.large = nil
	}
	c.mu.Unlock()
	c.writers.Wait()
	c.mu.Lock()
}

// settle waits until nothing is pending.
func (c *conn) flushAll() {
	for !c.broken && (c.writing || c.pending() > 0) {
		if c.writing {
			c.writeDone.Wait()
		} else {
			c.flush()
		}
	}
}
