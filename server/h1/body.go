package h1

// body.go reads the body of a request.

import (
	"errors"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"edgecdn/server/gate"

	wire "edgecdn/internal/h1"
	"edgecdn/request/message"
)

// body reads the body of the current request. After its end or a permanent error, it reads nothing more
// from the connection.
type body struct {
	c            *conn
	chunked      bool
	remaining    int64 // bytes left, if the body is not chunked
	chunkDecoder wire.ChunkDecoder
	trailers     []message.Field
	ended        bool
	err          error        // the permanent read error, if any
	deadline     time.Time    // for the whole body; zero means none
	handlerDone  *atomic.Bool // set when the handler has returned; may be nil
}

func newBody(c *conn, length int64) body {
	return body{c: c, chunked: length == wire.Chunked, remaining: max(length, 0), ended: length == 0}
}

// read behaves like io.Reader's Read. If the length is known, it returns io.EOF together with the last
// bytes.
func (b *body) read(p []byte) (n int, err error) {
	switch {
	case b.err != nil:
		return 0, b.err
	case b.ended:
		return 0, io.EOF
	case len(p) == 0:
		return 0, nil
	case b.chunked:
		n, err = b.readChunked(p)
	default:
		n, err = b.receive(p[:min(int64(len(p)), b.remaining)])
		if b.remaining -= int64(n); b.remaining == 0 {
			b.ended, err = true, io.EOF
		}
	}
	if err == io.EOF && !b.ended {
		err = io.ErrUnexpectedEOF
		b.c.clientDisconnected = true
	}
	if err != nil && err != io.EOF && err != errInterrupted {
		b.err = err
	}
	return n, err
}

func (b *body) readChunked(p []byte) (int, error) {
	c := b.c
	for b.chunkDecoder.Remaining() == 0 {
		if c.r == c.w {
			c.acquireReadBuffer()
			c.r, c.w = 0, 0
			if _, err := b.receive(nil); err != nil {
				return 0, err
			}
		}
		n, fault := b.chunkDecoder.ConsumeFraming(c.in[c.r:c.w])
		c.r += n
		if fault != 0 {
			return 0, b.failMalformed(fault)
		}
		if b.chunkDecoder.SawLastChunk() {
			return 0, b.readTrailers()
		}
	}
	n, err := b.receive(p[:min(int64(len(p)), b.chunkDecoder.Remaining())])
	b.chunkDecoder.Advance(n)
	return n, err
}

func (b *body) failMalformed(fault wire.Fault) error {
	b.c.engine.stats.BodiesMalformed.Add(1)
	return fault
}

// readTrailers reads the trailer section. It returns io.EOF on success, because the body ends there.
func (b *body) readTrailers() error {
	c, limits := b.c, b.c.engine.listener.Limits()
	from, limit := 0, int(limits.HeaderBytes)
	for {
		in := c.in[c.r:c.w]
		end, next, fault := wire.SectionEnd(in, from)
		switch {
		case fault != 0:
			return b.failMalformed(fault)
		case end > limit || end == 0 && len(in) > limit:
			return b.failMalformed(wire.FaultTrailer)
		case end > 0:
			c.r += end
			return b.parseTrailers(in[:end], limits.HeaderFields)
		}
		from = next
		if c.makeSpace(limit+1) != nil {
			return b.failMalformed(wire.FaultTrailer)
		}
		if _, err := b.receive(nil); err != nil {
			return err
		}
	}
}

func (b *body) parseTrailers(section []byte, limit int) error {
	var facts wire.HeaderSummary
	fields, fault := wire.AppendFields([]message.Field(nil), section, limit, &facts)
	if fault != 0 {
		return b.failMalformed(fault)
	}
	dropped := facts.HostCount
	for _, f := range fields {
		if !wire.AllowedInTrailer(f.Name) {
			dropped++
			continue
		}
		b.trailers = append(b.trailers, message.Field{Name: strings.Clone(f.Name), Value: strings.Clone(f.Value)})
	}
	b.c.engine.stats.TrailersDropped.Add(uint64(dropped))
	b.ended = true
	return io.EOF
}

// errInterrupted is returned by a read that was abandoned because the handler has returned.
var errInterrupted = errors.New("h1: read interrupted")

// receive performs one read into p, using buffered input first. If p is nil, it reads into the
// connection's buffer. It waits at most limits.stall_timeout for data.
func (b *body) receive(p []byte) (n int, err error) {
	c := b.c
	if p != nil && c.r < c.w {
		n = copy(p, c.in[c.r:c.w])
		c.r += n
		return n, nil
	}
	limits := c.engine.listener.Limits()
	began := time.Now()
	deadline := began.Add(limits.StallTimeout)
	if !b.deadline.IsZero() && b.deadline.Before(deadline) {
		deadline = b.deadline
	}
	c.setReadDeadline(deadline)
	if b.handlerDone != nil && b.handlerDone.Load() { // setting the deadline may have undone an interrupt
		return 0, errInterrupted
	}
	if p != nil {
		n, err = c.nc.Read(p)
	} else {
		before := c.w
		err = c.read()
		n = c.w - before
	}
	c.readMeter.AddBytes(n)
	slow := c.readMeter.AddWait(time.Since(began), limits)
	switch {
	case n > 0 && slow:
		c.engine.stats.TooSlow.Add(1)
		return n, gate.ErrTooSlow
	case n > 0:
		return n, nil
	case err == nil:
		return 0, io.EOF
	case errors.Is(err, os.ErrDeadlineExceeded):
		return 0, os.ErrDeadlineExceeded
	}
	return 0, err
}
