package h2

// output.go is the way out of a connection. Frames are appended to one buffer;
// whoever has something urgent writes it, unless somebody is writing: then that
// one takes it up. What is too much for one write goes to a goroutine, so that the
// loop stays free to read windows and resets.

import (
	"errors"
	"io"
	"math/bits"
	"time"

	"edgecdn/internal/buffers"
)

const (
	// Priorities cannot reorder DATA once it is framed. So a write, and the unsent bytes in the
	// kernel, are each limited to what the connection sends in batchTime. Fast connections need
	// more than unsentMin, or the writer would sleep and wake for every write.
	batchTime            = 10 * time.Millisecond
	unsentMin, unsentMax = 16 << 10, 4 << 20
	// spareBytes is buffer space for frame headers and a typical header block.
	spareBytes = 1 << 10
	// inlineBytes is the longest write of the loop or of a handler's goroutine,
	// and the most DATA that is pending at a time.
	inlineBytes = 128 << 10
	// pendingBytesMax is where the loop stops reading, and handlers stop sending
	// headers, until the client has taken some.
	pendingBytesMax = 256 << 10
)

// begin returns the pending bytes to append to; commit puts them back.
func (c *conn) begin() []byte { return c.reserve(0) }

// reserve is begin with room for n bytes of DATA.
func (c *conn) reserve(n int) []byte {
	if c.out == nil {
		c.out = buffers.GetSized(n + spareBytes)
	}
	c.out.Grow(n + spareBytes)
	return c.out.B
}

func (c *conn) commit(b []byte) { c.out.B = b }

// pending is the number of bytes that wait to be written.
func (c *conn) pending() int {
	if c.out == nil {
		return 0
	}
	return len(c.out.B)
}

// batchBytes returns the size of the next write, and adjusts the kernel's limit.
func (c *conn) batchBytes() int {
	if c.batch == 0 {
		n := min(max(c.queue.SendsWithin(batchTime), unsentMin), unsentMax)
		n = 1 << (bits.Len(uint(n)) - 1) // whole frames, and few changes
		c.queue.LimitUnsent(n)
		c.batch = min(n, inlineBytes)
	}
	return c.batch
}

// room returns how many of n bytes of DATA fit into the next write. Small writes need no system call.
func (c *conn) batchSpace(n int) int {
	if c.pending()+n <= frameBytesMax {
		return n
	}
	return max(min(n, c.batchBytes()-c.pending()), 0)
}

// flush sends what is pending and what DATA can be. It gives c.mu up while it
// writes.
func (c *conn) flush() {
	if c.writing || c.broken {
		return
	}
	c.frameData()
	if c.pending() == 0 {
		return
	}
	c.writing = true
	if !c.needsWriter() {
		c.write()
		if c.frameData(); c.pending() == 0 || c.broken {
			c.endWriting()
			return
		}
	}
	c.writers.Go(c.writeAll)
}

// more says whether another write must follow that of what is pending.
func (c *conn) needsWriter() bool {
	return c.pending() > inlineBytes+2*frameBytesMax || c.schedule.mask != 0 && c.sendWindow > 0
}

// writeAll is the writer's goroutine.
func (c *conn) writeAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.frameData(); c.pending() > 0 && !c.broken; c.frameData() {
		c.write()
	}
	c.endWriting()
}

func (c *conn) endWriting() {
	c.writing = false
	c.writeDone.Broadcast()
}

// write writes what is pending; c.writing is the caller's.
func (c *conn) write() {
	o, resets := c.out, c.pendingResets
	c.out, c.pendingResets = nil, nil
	c.writeMeter.Begin()
	c.mu.Unlock()
	n, err := c.send(o.B)
	c.mu.Lock()
	c.writeMeter.End(int64(n))
	c.batch = 0
	o.Release()
	for _, id := range resets {
		c.commit(appendRST(c.begin(), id, codeNoError))
	}
	if err != nil {
		c.markBroken(errLost)
	}
	c.writeDone.Broadcast()
}

// send writes b.
func (c *conn) send(b []byte) (int, error) {
	if c.cork == nil || !c.tlsBytes.Add(len(b)) {
		return c.nc.Write(b)
	}
	c.cork.Cork(len(b))
	n, err := c.nc.Write(b)
	return n, errors.Join(err, c.cork.Uncork())
}

// waitWritten waits until more may become pending. It reports false where the
// connection is lost.
func (c *conn) waitForSpace() bool {
	for c.pending() > pendingBytesMax && !c.broken {
		if !c.writing {
			c.flush()
			continue
		}
		c.writeDone.Wait()
	}
	return !c.broken
}

// fill makes frames of DATA while there are windows for it and little is pending.
func (c *conn) frameData() {
	for c.sendWindow > 0 && c.schedule.mask != 0 && c.batchSpace(1) > 0 {
		s := c.schedule.next()
		n := int(min(int64(len(s.data)), frameBytesMax, s.sendWindow, c.sendWindow))
		end := s.last && n == len(s.data)
		flags := byte(0)
		if end {
			flags = flagEndStream
		}
		b := c.reserve(max(n, c.batchSpace(int(min(int64(len(s.data)), s.sendWindow, c.sendWindow)))))
		c.commit(append(appendHeader(b, n, kindData, flags, s.id), s.data[:n]...))
		s.data = s.data[n:]
		s.sendWindow -= int64(n)
		c.sendWindow -= int64(n)
		s.writeMeter.AddBytes(n)
		c.floods.grant(floodWindow, n/windowGrantBytes*windowGrant)
		if len(s.data) == 0 || s.sendWindow <= 0 {
			c.schedule.remove(s)
		}
		if len(s.data) == 0 {
			s.onDataFramed(end)
		}
	}
}

// halfCloser is a connection that can say that nothing more will come: a TCP or
// TLS connection.
type halfCloser interface{ CloseWrite() error }

// linger closes a connection so that what was written last is not lost: a
// connection that is closed while bytes of the client's are unread is reset, and
// the client may never see why.
func (c *conn) linger() {
	half, ok := c.nc.(halfCloser)
	if !ok || half.CloseWrite() != nil {
		return
	}
	if c.nc.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, c.nc, lingerBytes) // whatever comes, it ends here
	}
}

const (
	lingerTime  = time.Second
	lingerBytes = 4 << 20
)
