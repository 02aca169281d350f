package cache

// send.go writes responses on the general path.

import (
	"errors"
	"io"
	"net"
	"net/http"
	"slices"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/internal/buffers"
	"edgecdn/message"
	"edgecdn/proxy"
)

// sendFound answers from a stored response; true: it is not all there, look again.
func (x *exchange) sendFound(fd *found, now int64) (again bool) {
	if fd.resp.Sliced() {
		return x.sendSliced(fd, now, "")
	}
	return x.sendStored(fd, now)
}

// sendStored answers from a stored response whose body is in one piece, and gives
// it back; true: a part of it is lost, look again.
func (x *exchange) sendStored(fd *found, now int64) (again bool) {
	defer fd.close()
	x.conds.Negotiate(x.r, fd.resp, fd.stored.Meta().Length)
	a := x.conds.SelectParts(x.r.Method, fd.resp, fd.stored.Meta().Length)
	if x.lost(fd, &a) {
		return true
	}
	if coded := x.encode(fd.key, fd.resp, &a, now); coded != nil {
		fd.stored.Close()
		fd.stored = coded
	}
	x.r.Outcome = message.Outcome{Hit: true, HasTTL: true, TTL: fd.resp.TTL(now), Tier: fd.stored.Tier()}
	if x.conds.Decompress {
		x.sendDecoded(fd.resp, io.NewSectionReader(fd.stored, 0, a.Size), &a, now)
		return false
	}
	x.sendBody(fd.resp, fd.stored, &a, now)
	return false
}

// lost says whether the disk has lost a part of the body that the answer needs,
// before anything of it is sent. Such a response is of no use any more.
func (x *exchange) lost(fd *found, a *policy.Selection) bool {
	off, n := a.Offset, a.Length
	if a.Parts != nil || x.conds.Decompress {
		off, n = 0, a.Size
	}
	if _, gap := fd.stored.Gap(off, n); gap == 0 {
		return false
	}
	c := x.cache
	c.stats.StoreErrors.Add(1)
	if err := c.store.Remove(c.store.Hasher().Key(fd.key)); err != nil {
		c.stats.StoreErrors.Add(1)
	}
	return true
}

// sendBody sends an answer from p whose body is stored in one piece.
func (x *exchange) sendBody(p *policy.Response, stored *store.Stored, a *policy.Selection, now int64) {
	x.writeAnswer(p, a, now, len(p.Trailers()) > 0)
	whole := stored.Bytes()
	x.sendParts(a, func(off, n int64) {
		if whole != nil {
			x.client.Write(whole[off : off+n])
		} else {
			sent := x.sendDirect(stored, off, n)
			x.client.Copy(io.NewSectionReader(stored, off+sent, n-sent))
		}
	})
	if a.Status == 200 && x.r.Method != http.MethodHead {
		x.client.WriteTrailers(p.Trailers())
	}
	x.spend()
}

// direct is a ResponseWriter over a connection that the kernel can write to by
// itself.
type direct interface {
	Direct(send func(*net.TCPConn) (int64, error)) (int64, error)
}

// sendDirect has the kernel send a part of a body out of a file, where that can be
// done and is worth a write of its own, and returns how much.
func (x *exchange) sendDirect(stored *store.Stored, off, n int64) (sent int64) {
	w, ok := x.w.(direct)
	if !ok || n < buffers.Size {
		return 0
	}
	_, err := w.Direct(func(conn *net.TCPConn) (int64, error) {
		var err error
		sent, err = stored.SendTo(conn, off, n)
		return sent, err
	})
	switch {
	case err == nil, errors.Is(err, errors.ErrUnsupported):
	case errors.Is(err, store.ErrNotFound), errors.Is(err, store.ErrBroken):
		panic(http.ErrAbortHandler) // the header has gone out
	default:
		x.client.ClientGone()
	}
	return sent
}

// sendParts sends the body of an answer, part by part.
func (x *exchange) sendParts(a *policy.Selection, send func(off, n int64)) {
	if x.r.Method == http.MethodHead || a.Length == 0 {
		return
	}
	if a.Parts == nil {
		send(a.Offset, a.Length)
		return
	}
	for i, head := range a.Parts.Delimiters {
		x.client.Write([]byte(head))
		if i < len(a.Parts.Spans) {
			send(a.Parts.Spans[i].Offset, a.Parts.Spans[i].Length)
		}
	}
}

// sendFollowed answers from a fill, as fast as it grows.
func (x *exchange) sendFollowed(f *fill, reader *follower, a *policy.Selection, now int64) {
	x.writeAnswer(f.resp, a, now, f.announced)
	if x.r.Method == http.MethodHead || a.Length == 0 {
		return
	}
	reader.advance(a.Offset)
	body := reader.reader(x.hr.Context())
	if a.Length >= 0 {
		body = &sizedReader{io.LimitedReader{R: body, N: a.Length}}
	}
	x.client.Copy(body)
	if a.Status == 200 {
		x.client.WriteTrailers(f.endTrailers())
	}
	x.spend()
}

// sizedReader returns io.EOF together with the last bytes, so that they leave in one write
// with the end of the response.
type sizedReader struct{ io.LimitedReader }

func (r *sizedReader) Read(p []byte) (int, error) {
	n, err := r.LimitedReader.Read(p)
	if r.N == 0 && err == nil {
		err = io.EOF
	} else if r.N > 0 && err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// sizedBody wraps a body in a sizedReader.
func sizedBody(body io.ReadCloser, n int64) io.ReadCloser {
	return struct {
		io.Reader
		io.Closer
	}{&sizedReader{io.LimitedReader{R: body, N: n}}, body}
}

// spend lets the engine reuse a request that was answered from the store or from a fill.
// No origin has seen it: fills work on a copy.
func (x *exchange) spend() { x.r.Spent = x.hr.Body == http.NoBody }

// writeAnswer writes status and fields of a stored response. A body that
// trailers follow is sent without a length over HTTP/1, which needs chunks for them.
func (x *exchange) writeAnswer(p *policy.Response, a *policy.Selection, now int64, trailers bool) {
	if x.notePeer(); x.peer != nil {
		x.answerPeer(p, a, now, trailers)
		return
	}
	x.header = x.cache.appendAnswer(slices.Grow(x.header[:0], message.UsualFields), x.r, p, a, p.SentAge(x.r.Route, now))
	fields := x.header
	if trailers && x.r.Proto == message.HTTP1 && a.Status == p.Status() {
		fields = message.Without(fields, "content-length")
	}
	x.client.WriteHeader(a.Status, fields)
}

// early sends a 1xx response.
func (x *exchange) early(e earlyResponse) {
	if x.peer != nil {
		x.peer.Early(e.status, e.fields)
	} else {
		x.client.Early(e.status, e.fields)
	}
}

// relay sends a fetched response that is not stored.
func (x *exchange) relay(resp *proxy.Response) {
	if x.notePeer(); x.peer != nil {
		x.relayToPeer(resp)
	} else {
		x.client.Relay(resp)
	}
}

// failFetch serves a request whose fetch got no response.
func (x *exchange) failFetch(err error) {
	if x.peer == nil || x.hr.Context().Err() != nil {
		x.client.FailFetch(err)
		return
	}
	x.cache.log.Warn("cache: fetch failed", "host", x.r.Host, "origin", x.r.Route.Origin, "err", err)
	x.peer.Refuse(refusalFor(err))
}

// fail sends an error response with an RFC 9209 error type.
func (x *exchange) fail(status int, errorType, why string) {
	if !x.refusePeer(errorType) {
		x.client.Fail(status, errorType, why)
	}
}
