package origin

// h1_client.go is a request over HTTP/1.1 and its answer, in the goroutine of
// whoever asks: there is one more only while a body is sent that is longer than a
// few kilobytes, or that nobody knows the length of.
//
//	encoded -> connection -> sent -> header -> body -> connection back, or closed
//	              ^            |
//	              +------------+  (it was closed while it rested: once more, if replayable)
//
// Each wait has a deadline on the connection. The end of the caller's context, and
// Close during a Read, cut the connection, which ends the wait.

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	wire "edgecdn/internal/h1"

	"edgecdn/internal/poison"
)

const (
	h1BufferSize = 8 << 10
	// bodyHeld is the longest body that is read before a connection is taken, and
	// leaves with the header in one write: who sends slowly holds none then.
	smallBodyMax = 4 << 10
	// fieldsMax bounds the field lines of a response, and of its trailers.
	fieldsMax = 256
	// replaysMax bounds how often a request meets a connection that has been closed.
	replaysMax = 3
	// continueWait is how long we wait for 100 (Continue) where it was asked for.
	continueWait = time.Second
)

// h1Buffer is the working memory of a transaction.
type h1Buffer struct {
	out    []byte // the request
	in     [h1BufferSize]byte
	fields [64]Field
}

var h1Buffers = sync.Pool{New: func() any { return &h1Buffer{out: make([]byte, 0, h1BufferSize)} }}

func (b *h1Buffer) release() {
	poison.Bytes(b.out)
	poison.Bytes(b.in[:])
	poison.Fields(b.fields[:])
	h1Buffers.Put(b)
}

// h1Client sends requests to one endpoint over HTTP/1.1.
type h1Client struct {
	cfg      *Config // with defaults
	stats    *Stats
	basePath string // path of the origin's URL, without a slash at its end
	pool     h1Pool
	// Where clients log in: at this endpoint, as homes says; nil for nowhere.
	address string
	logins  *loginTable
}

func newH1Client(cfg *Config, base *url.URL, stats *Stats, dial func(ctx context.Context, client string) (*h1Conn, error)) *h1Client {
	return &h1Client{
		cfg: cfg, stats: stats, basePath: strings.TrimSuffix(base.EscapedPath(), "/"),
		pool: h1Pool{cfg: cfg, stats: stats, dial: dial},
	}
}

func (c *h1Client) retire() { c.pool.retire() }

// h1Transaction is one request and its response. It is also the response body.
type h1Transaction struct {
	client      *h1Client
	request     message
	connRequest h1ConnRequest
	start       time.Time
	deadline    time.Time // the end of the whole; zero: none
	resp        http.Response
	fields      []Field // of resp
	buf         *h1Buffer
	in          []byte // that of buf, or a larger one for a long header
	r, w        int    // in[r:w] has been read and not been used
	head        wire.Response
	upload      *h1Upload // nil where the request went out whole
	unwatch     func() bool
	watcher     watcher // in the place of unwatch
	stop        func()  // interrupt
	recyclable  bool    // and nobody else knows of it

	longLived bool // silence is no stall
	uncounted bool // the connection has left the pool's count

	readMu    sync.Mutex // held by Read; guards what follows
	framing   int64      // as wire.Response.Body says
	remaining int64      // of a body with a length
	chunks    wire.Chunks
	err       error // sticky
	closed    atomic.Bool

	mu            sync.Mutex // guards what follows; held for moments
	conn          *h1Conn
	interrupted   bool
	gotHeader     bool  // the final header is here
	uploadErr     error // why the request did not go out whole
	uploadAborted bool  // and that is why the connection was cut
}

// useConnection sends m on a pooled or new connection, and returns when the response header has arrived.
// If a reused connection turns out to be closed, it takes another, provided that m can be sent again.
func (c *h1Client) useConnection(m message) (*http.Response, []Field, error) {
	x, err := c.begin(&m)
	if err != nil {
		return nil, nil, err
	}
	mustDial := false
	for replays := 0; ; replays++ {
		conn, err := x.connect(mustDial)
		if err != nil {
			if x.upload != nil {
				x.upload.close()
			}
			x.finish(false)
			return nil, nil, markUnsent(err)
		}
		reused := conn.used
		sent, err := x.sendAndReadHeader(conn)
		if err == nil {
			return &x.resp, x.fields, nil
		}
		stale := errors.Is(err, errStale)
		retry := stale || reused && x.w == 0 && isConnClosed(err) && x.upload == nil && bodyLength(x.request.Request) == 0 && x.request.replayable()
		if retry && replays < replaysMax && x.releaseConn(false) {
			mustDial = replays > 0 || !stale // the other idle connections are probably closed too
			if !stale {
				c.stats.Repeated.Add(1)
			}
			continue
		}
		if err = x.classifyError(err); sent == 0 {
			err = markUnsent(err)
		}
		x.finish(false)
		return nil, nil, err
	}
}

// begin starts a transaction and encodes its request. It needs no connection yet.
func (c *h1Client) begin(m *message) (*h1Transaction, error) {
	x := m.h1
	if x == nil {
		x = new(h1Transaction)
	}
	x.client, x.request, x.start = c, *m, time.Now()
	if c.cfg.Timeout > 0 {
		x.deadline = x.start.Add(c.cfg.Timeout)
	}
	c.stats.Active.Add(1)
	x.buf = h1Buffers.Get().(*h1Buffer)
	x.in = x.buf.in[:]
	length := bodyLength(m.Request)
	if err := x.encodeRequest(length); err != nil {
		closeBody(m.Request)
		x.finish(false)
		return nil, markUnsent(err)
	}
	if length > smallBodyMax || length < 0 {
		x.upload = newH1Upload(x, length)
	}
	return x, nil
}

// prepare writes the request, with its body if that is short.
func (x *h1Transaction) encodeRequest(length int64) error {
	out, bad := appendHead(x.buf.out[:0], &x.request, x.client.basePath, length)
	if bad != nil {
		return bad
	}
	if 0 < length && length <= smallBodyMax {
		at := len(out)
		out = append(out, make([]byte, length)...)
		if _, err := io.ReadFull(x.request.Body, out[at:]); err != nil {
			return x.preferContextError(errorf(KindRequest, "read the request body: %w", err))
		}
		closeBody(x.request.Request)
	}
	x.buf.out = out
	return nil
}

// ofCaller returns what an error is where the caller has ended the request.
func (x *h1Transaction) preferContextError(err error) error {
	ctx := x.request.Context()
	switch {
	case ctx.Err() != nil:
		return contextError(ctx)
	case !x.deadline.IsZero() && !time.Now().Before(x.deadline):
		return errorf(KindResponseTimeout, "the request did not finish within %v: %w", x.client.cfg.Timeout, err)
	}
	return err
}

// ended says whether an error is that of a connection that the other side closed.
func isConnClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// connect takes a connection and lets the end of the context cut it.
func (x *h1Transaction) connect(mustDial bool) (*h1Conn, error) {
	ctx := x.request.Context()
	if !x.deadline.IsZero() {
		timeoutCtx, stop := context.WithDeadline(ctx, x.deadline)
		defer stop()
		ctx = timeoutCtx
	}
	x.connRequest = h1ConnRequest{x.request.user, x.request.RemoteAddr, mustDial}
	c, err := x.client.pool.get(ctx, &x.connRequest)
	if err != nil {
		err = x.preferContextError(err)
		if e := (*Error)(nil); !errors.As(err, &e) && !errors.Is(err, context.Canceled) {
			err = &Error{Kind: connectKind(err), Err: err}
		}
		return nil, err
	}
	x.mu.Lock()
	x.conn = c
	x.mu.Unlock()
	x.watch(x.request.Context())
	return c, nil
}

// watcher is a context that calls stop when it ends, as context.AfterFunc would but
// without an allocation: one at a time, else Watch returns false. Unwatch says whether it
// has not been called and will not be.
type watcher interface {
	Watch(stop func()) bool
	Unwatch() bool
}

// watch lets the end of ctx interrupt the transaction.
func (x *h1Transaction) watch(ctx context.Context) {
	if x.unwatch != nil || x.watcher != nil || ctx.Done() == nil {
		return
	}
	if x.stop == nil {
		x.stop = x.interrupt
	}
	if w, ok := ctx.(watcher); ok && w.Watch(x.stop) {
		x.watcher = w
		return
	}
	x.unwatch = context.AfterFunc(ctx, x.stop)
}

// alone ends that, and says whether nobody interrupts the transaction any more.
func (x *h1Transaction) stopWatching() bool {
	switch {
	case x.watcher != nil:
		return x.watcher.Unwatch()
	case x.unwatch != nil:
		return x.unwatch()
	}
	return true
}

// interrupt cuts the transaction's connection, on any goroutine.
func (x *h1Transaction) interrupt() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.interrupted = true
	if x.conn != nil {
		x.conn.abort()
	}
}

// sendAndReadHeader sends the request on c and reads the response header.
func (x *h1Transaction) sendAndReadHeader(c *h1Conn) (sent int, err error) {
	cfg := x.client.cfg
	x.mu.Lock()
	if x.interrupted {
		c.abort()
	}
	x.mu.Unlock()
	x.r, x.w = 0, 0
	now := time.Now() // a connection may have been waited for
	c.setWriteTimeout(cfg.StallTimeout, now, x.deadline)
	if x.upload == nil {
		c.setReadTimeout(x.request.headerTimeout(cfg), now, x.deadline)
		x.w, sent, err = c.writeThenRead(x.buf.out, x.in)
	} else if c.used && !c.isAlive() {
		err = errStale
	} else {
		var limit time.Duration // none until the upload has ended
		if x.request.grpc {     // whose client may be silent, and must not hold a connection by that
			limit = cfg.HeaderTimeout
		}
		c.setReadTimeout(limit, now, x.deadline)
		x.upload.start(c)
		x.w, err = c.nc.Read(x.in)
		sent = 1
	}
	if err != nil && x.w == 0 {
		return sent, err
	}
	return sent, x.readFinalHeader()
}

// detach takes the transaction off its connection, which goes back to the pool if it
// can be used again; false: the transaction was interrupted.
func (x *h1Transaction) releaseConn(reusable bool) bool {
	x.mu.Lock()
	c := x.conn
	x.conn = nil
	uninterrupted := !x.interrupted
	x.mu.Unlock()
	if c == nil {
		return uninterrupted
	}
	reusable = reusable && uninterrupted && (c.client != "" || !c.pinned)
	switch {
	case x.uncounted && reusable && !c.isAborted():
		x.client.pool.add(c)
	case x.uncounted:
		c.close()
	case reusable:
		x.client.pool.put(c, x.connRequest.User)
	default:
		x.client.pool.drop(c, x.connRequest.User)
	}
	return uninterrupted
}

// finish ends the transaction. It is called once its last byte has been read, or when
// it is given up.
func (x *h1Transaction) finish(reusable bool) {
	if x.buf == nil {
		return
	}
	x.recyclable = x.stopWatching() && x.upload == nil
	if x.upload != nil && !x.upload.finish(reusable) {
		reusable = false
	}
	x.releaseConn(reusable)
	buf := x.buf
	x.buf, x.in = nil, nil
	if cap(buf.out) <= 2*(h1BufferSize+smallBodyMax) && (x.upload == nil || x.upload.idle()) {
		buf.release()
	}
	x.client.stats.Active.Add(-1)
}

// explain says what an error on a standing connection means, before the header or
// in the body.
func (x *h1Transaction) classifyError(err error) error {
	x.mu.Lock()
	uploadErr, gotHeader := x.uploadErr, x.gotHeader
	if gotHeader && !x.uploadAborted {
		uploadErr = nil
	}
	x.mu.Unlock()
	cfg := x.client.cfg
	if e := (*Error)(nil); errors.As(err, &e) {
		return e
	}
	if uploadErr != nil {
		return x.preferContextError(uploadErr)
	}
	if ctxErr := x.preferContextError(err); ctxErr != err {
		return ctxErr
	}
	if fault := wire.Fault(0); errors.As(err, &fault) {
		return &Error{Kind: faultKind(fault), Err: err}
	}
	if !isTimeout(err) {
		if gotHeader {
			return &Error{Kind: bodyKind(err), Err: err}
		}
		if x.w > 0 && (err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF)) {
			return errorf(KindProtocol, "the connection ended in the middle of the header: %w", err)
		}
		return &Error{Kind: headerKind(err), Err: err}
	}
	switch {
	case gotHeader:
		return errorf(KindReadTimeout, "the origin sent no response data for %v", cfg.StallTimeout)
	case errors.Is(err, errWrite):
		return errorf(KindWriteTimeout, "the origin accepted no request data for %v", cfg.StallTimeout)
	}
	return errorf(KindResponseTimeout, "no response within %v", x.request.headerTimeout(cfg))
}

// errWrite marks errors of writing.
var errWrite = errors.New("write to the origin")

// faultKind is the kind of what the parser refuses.
func faultKind(f wire.Fault) Kind {
	switch f {
	case wire.FaultFields:
		return KindHeaderSize
	case wire.FaultCoding, wire.FaultCodingUnknown, wire.FaultChunk, wire.FaultChunkExtension, wire.FaultTrailer:
		return KindTransferCoding
	}
	return KindProtocol
}
