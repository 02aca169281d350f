package h2

// output.go writes a connection's output. Frames are appended to one buffer. A goroutine that flushes
// writes the buffer itself, unless another is already writing, which then sends the new frames too.
// Output that needs several writes goes to a writer goroutine, so that the loop can keep reading
// WINDOW_UPDATE and RST_STREAM.

import (
	"errors"
	"io"
	"math/bits"
	"time"

	"edgecdn/internal/buffers"
)

const (
	// Priorities cannot reorder DATA once it is framed. So a write, and the unsent bytes in the kernel,
	// are each limited to what the connection sends in batchTime. Fast connections need more than
	// minKernelUnsentBytes, or the writer would sleep and wake for every write.
	batchTime                                  = 10 * time.Millisecond
	minKernelUnsentBytes, maxKernelUnsentBytes = 16 << 10, 4 << 20
	// headerReserveBytes is buffer space for frame headers and a typical header block.
	headerReserveBytes = 1 << 10
	// maxInlineWriteBytes limits the DATA that is pending at a time, and so the size of a write by the
	// loop or a handler's goroutine.
	maxInlineWriteBytes = 128 << 10
	// pendingBytesMax is the amount of pending output above which the loop stops reading and handlers
	// stop sending, until the client has read some.
	pendingBytesMax = 256 << 10
)

// beginOutput returns the output buffer to append frames to. The caller passes the result to
// commitOutput.
func (c *conn) beginOutput() []byte { return c.reserveOutput(0) }

// reserveOutput is like beginOutput, but ensures capacity for n bytes of DATA.
func (c *conn) reserveOutput(n int) []byte {
	if c.out == nil {
		c.out = buffers.GetSized(n + headerReserveBytes)
	}
	c.out.Grow(n + headerReserveBytes)
	return c.out.B
}

func (c *conn) commitOutput(b []byte) { c.out.B = b }

// pendingBytes returns the number of bytes waiting to be written.
func (c *conn) pendingBytes() int {
	if c.out == nil {
		return 0
	}
	return len(c.out.B)
}

// batchBytes returns the size of the next write, and adjusts the kernel's limit on unsent bytes.
func (c *conn) batchBytes() int {
	if c.cachedBatchBytes == 0 {
		n := min(max(c.sendQueue.BytesSendableWithin(batchTime), minKernelUnsentBytes), maxKernelUnsentBytes)
		n = 1 << (bits.Len(uint(n)) - 1) // a power of two holds whole frames and rarely changes
		c.sendQueue.LimitUnsent(n)
		c.cachedBatchBytes = min(n, maxInlineWriteBytes)
	}
	return c.cachedBatchBytes
}

// batchSpace returns how many of n bytes of DATA fit into the next write. For small writes it does not
// query the socket.
func (c *conn) batchSpace(n int) int {
	if c.pendingBytes()+n <= frameBytesMax {
		return n
	}
	return max(min(n, c.batchBytes()-c.pendingBytes()), 0)
}

// flush sends the pending output and as much DATA as flow control allows. It releases c.mu while it
// writes.
func (c *conn) flush() {
	if c.writing || c.broken {
		return
	}
	c.frameData()
	if c.pendingBytes() == 0 {
		return
	}
	c.writing = true
	if !c.needsWriter() {
		c.write()
		if c.frameData(); c.pendingBytes() == 0 || c.broken {
			c.endWriting()
			return
		}
	}
	c.writers.Go(c.writeAll)
}

// needsWriter reports whether the output needs more than one inline write, and so a writer goroutine.
func (c *conn) needsWriter() bool {
	return c.pendingBytes() > maxInlineWriteBytes+2*frameBytesMax || c.schedule.urgencyMask != 0 && c.sendWindow > 0
}

// writeAll runs in the writer goroutine until no output is left.
func (c *conn) writeAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.frameData(); c.pendingBytes() > 0 && !c.broken; c.frameData() {
		c.write()
	}
	c.endWriting()
}

func (c *conn) endWriting() {
	c.writing = false
	c.writeDone.Broadcast()
}

// write writes the pending output once. The caller must have set c.writing.
func (c *conn) write() {
	o, resets := c.out, c.pendingResets
	c.out, c.pendingResets = nil, nil
	c.writeMeter.Begin()
	c.mu.Unlock()
	n, err := c.send(o.B)
	c.mu.Lock()
	c.writeMeter.End(int64(n))
	c.cachedBatchBytes = 0
	o.Release()
	for _, id := range resets {
		c.commitOutput(appendRST(c.beginOutput(), id, codeNoError))
	}
	if err != nil {
		c.markBroken(errConnClosed)
	}
	c.writeDone.Broadcast()
}

// send writes b to the connection, and corks it if b may span several TLS records.
func (c *conn) send(b []byte) (int, error) {
	if c.cork == nil || !c.tlsBytes.Add(len(b)) {
		return c.nc.Write(b)
	}
	c.cork.Cork(len(b))
	n, err := c.nc.Write(b)
	return n, errors.Join(err, c.cork.Uncork())
}

// waitForSpace waits until the pending output is at most pendingBytesMax. It returns false if the
// connection is broken.
func (c *conn) waitForSpace() bool {
	for c.pendingBytes() > pendingBytesMax && !c.broken {
		if !c.writing {
			c.flush()
			continue
		}
		c.writeDone.Wait()
	}
	return !c.broken
}

// frameData appends DATA frames for the scheduled streams, while flow control and the batch size allow.
func (c *conn) frameData() {
	for c.sendWindow > 0 && c.schedule.urgencyMask != 0 && c.batchSpace(1) > 0 {
		s := c.schedule.next()
		n := int(min(int64(len(s.data)), frameBytesMax, s.sendWindow, c.sendWindow))
		end := s.dataEndsStream && n == len(s.data)
		flags := byte(0)
		if end {
			flags = flagEndStream
		}
		b := c.reserveOutput(max(n, c.batchSpace(int(min(int64(len(s.data)), s.sendWindow, c.sendWindow)))))
		c.commitOutput(append(appendHeader(b, n, kindData, flags, s.id), s.data[:n]...))
		s.data = s.data[n:]
		s.sendWindow -= int64(n)
		c.sendWindow -= int64(n)
		c.sentBodyBytes += int64(n)
		s.framedUpTo = c.sentBodyBytes
		s.writeMeter.AddBytes(n)
		c.floodBudgets.grant(floodWindow, n/dataBytesPerGrant*windowUpdatesPerGrant)
		if len(s.data) == 0 || s.sendWindow <= 0 {
			s.creditShare()
			c.schedule.remove(s)
		}
		if len(s.data) == 0 {
			s.onDataFramed(end)
		}
	}
}

// halfCloser is a connection whose write side can be closed separately, such as TCP or TLS.
type halfCloser interface{ CloseWrite() error }

// linger closes the write side and briefly discards the client's input. Closing a socket with unread
// input sends a TCP reset, which could make the client lose the last frames.
func (c *conn) linger() {
	half, ok := c.nc.(halfCloser)
	if !ok || half.CloseWrite() != nil {
		return
	}
	if c.nc.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, c.nc, lingerBytes) // the connection is closed regardless
	}
}

const (
	lingerTime  = time.Second
	lingerBytes = 4 << 20
)
