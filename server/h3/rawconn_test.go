package h3

// rawconn_test.go is a frame-level HTTP/3 client that can also send invalid input.

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"

	"edgecdn/request/message"
)

// rawConn is a client connection on which a test writes its own frames.
type rawConn struct {
	t             testing.TB
	q             *quic.Conn
	controlStream *bufio.Reader // the server's control stream; nil until readSettings is called
}

func newRawConn(t testing.TB, q *quic.Conn) *rawConn { return &rawConn{t: t, q: q} }

// timeoutContext returns a context that expires after testTimeout.
func (c *rawConn) timeoutContext() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	c.t.Cleanup(cancel)
	return ctx
}

// readSettings reads the server's SETTINGS and returns them.
func (c *rawConn) readSettings() map[uint64]uint64 {
	c.t.Helper()
	s, err := c.q.AcceptUniStream(c.timeoutContext())
	if err != nil {
		c.t.Fatal(err)
	}
	_ = s.SetReadDeadline(time.Now().Add(testTimeout))
	c.controlStream = bufio.NewReader(s)
	if kind := c.readVarint(); kind != streamControl {
		c.t.Fatalf("the first stream is of type %#x", kind)
	}
	kind, payload := c.readControlFrame()
	if kind != frameSettings {
		c.t.Fatalf("the control stream begins with %#x", kind)
	}
	got := map[uint64]uint64{}
	for len(payload) > 0 {
		id, n, _ := quicvarint.Parse(payload)
		value, m, err := quicvarint.Parse(payload[n:])
		if err != nil {
			c.t.Fatal(err)
		}
		got[id] = value
		payload = payload[n+m:]
	}
	return got
}

func (c *rawConn) readVarint() uint64 {
	c.t.Helper()
	n, err := quicvarint.Read(c.controlStream)
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

// readControlFrame reads one frame from the server's control stream.
func (c *rawConn) readControlFrame() (kind uint64, payload []byte) {
	c.t.Helper()
	kind = c.readVarint()
	payload = make([]byte, c.readVarint())
	if _, err := io.ReadFull(c.controlStream, payload); err != nil {
		c.t.Fatal(err)
	}
	return kind, payload
}

// readGoaway reads the next GOAWAY.
func (c *rawConn) readGoaway() uint64 {
	c.t.Helper()
	if c.controlStream == nil {
		c.readSettings()
	}
	kind, payload := c.readControlFrame()
	id, n, err := quicvarint.Parse(payload)
	if kind != frameGoaway || err != nil || n != len(payload) {
		c.t.Fatalf("frame %#x with %x, want GOAWAY", kind, payload)
	}
	return id
}

// wantClosed waits for the server to close the connection.
func (c *rawConn) wantClosed(code quic.ApplicationErrorCode) {
	c.t.Helper()
	select {
	case <-c.q.Context().Done():
	case <-c.timeoutContext().Done():
		c.t.Fatalf("the connection was not closed, want %#x", uint64(code))
	}
	var closed *quic.ApplicationError
	if err := context.Cause(c.q.Context()); !errors.As(err, &closed) || !closed.Remote || closed.ErrorCode != code {
		c.t.Fatalf("closed with %v, want %#x", err, uint64(code))
	}
}

// wantAlive checks that the connection still serves a request.
func (c *rawConn) wantAlive() {
	c.t.Helper()
	s := c.open()
	s.write(headersFrame(getFields("/h/alive")...))
	s.close()
	if resp := s.response(); resp.status() != "200" {
		c.t.Fatalf("%+v", resp)
	}
}

// openUni opens a unidirectional stream of the given type and writes b to it.
func (c *rawConn) openUni(kind uint64, b ...[]byte) *quic.SendStream {
	c.t.Helper()
	s, err := c.q.OpenUniStreamSync(c.timeoutContext())
	if err != nil {
		c.t.Fatal(err)
	}
	_ = s.SetWriteDeadline(time.Now().Add(testTimeout))
	_, _ = s.Write(quicvarint.Append(nil, kind))
	for _, b := range b {
		_, _ = s.Write(b) // the server may have closed the connection, which the test checks
	}
	return s
}

// stream is the client's side of a request stream.
type stream struct {
	*quic.Stream
	t  testing.TB
	in *bufio.Reader
}

func (c *rawConn) open() *stream {
	c.t.Helper()
	s, err := c.q.OpenStreamSync(c.timeoutContext())
	if err != nil {
		c.t.Fatal(err)
	}
	_ = s.SetDeadline(time.Now().Add(testTimeout))
	return &stream{s, c.t, bufio.NewReader(s)}
}

// sendRequest writes b to a new request stream and closes its write side.
func (c *rawConn) sendRequest(b ...[]byte) *stream {
	c.t.Helper()
	s := c.open()
	s.write(b...)
	s.close()
	return s
}

func (s *stream) write(b ...[]byte) {
	for _, b := range b {
		_, _ = s.Write(b) // the test's later checks reveal a failure
	}
}

func (s *stream) close() { _ = s.Close() }

// response is a decoded response.
type response struct {
	interimHeaders []map[string]string
	header         map[string]string
	body           string
	trailer        map[string]string
}

func (a *response) status() string { return a.header[":status"] }

// response reads the whole response, and fails the test on an error.
func (s *stream) response() *response {
	s.t.Helper()
	a, err := s.read()
	if err != nil {
		s.t.Fatalf("stream %d: %v (so far %+v)", s.StreamID(), err, a)
	}
	return a
}

// readHeader reads up to the final header.
func (s *stream) readHeader() *response {
	s.t.Helper()
	a := &response{}
	for a.header == nil {
		if err := s.readNextFrame(a); err != nil {
			s.t.Fatalf("stream %d: %v", s.StreamID(), err)
		}
	}
	return a
}

func (s *stream) read() (*response, error) {
	a := &response{}
	for {
		if err := s.readNextFrame(a); err != nil {
			if err == io.EOF && a.header != nil {
				err = nil
			}
			return a, err
		}
	}
}

func (s *stream) readNextFrame(a *response) error {
	kind, err := quicvarint.Read(s.in)
	if err != nil {
		return err
	}
	length, err := quicvarint.Read(s.in)
	if err != nil {
		return err
	}
	payload := make([]byte, length)
	if _, err := io.ReadFull(s.in, payload); err != nil {
		return err
	}
	switch kind {
	case frameData:
		a.body += string(payload)
	case frameHeaders:
		fields, err := decodeFields(payload)
		switch {
		case err != nil:
			return err
		case a.header != nil:
			a.trailer = fields
		case strings.HasPrefix(fields[":status"], "1"):
			a.interimHeaders = append(a.interimHeaders, fields)
		default:
			a.header = fields
		}
	}
	return nil
}

// decodeFields decodes a field section into a map.
func decodeFields(b []byte) (map[string]string, error) {
	s := sectionDecoder{unread: b}
	if err := s.readPrefix(); err != nil {
		return nil, err
	}
	fields := map[string]string{}
	for len(s.unread) > 0 {
		name, value, err := s.next()
		if err != nil {
			return nil, err
		}
		fields[name] += value
	}
	return fields, nil
}

// wantReset waits for the server to reset the response.
func (s *stream) wantReset(code quic.StreamErrorCode) {
	s.t.Helper()
	_, err := s.read()
	var reset *quic.StreamError
	if !errors.As(err, &reset) || !reset.Remote || reset.ErrorCode != code {
		s.t.Fatalf("stream %d: %v, want a reset with %#x", s.StreamID(), err, uint64(code))
	}
}

// wantStopped waits for the server to stop reading the request.
func (s *stream) wantStopped(code quic.StreamErrorCode) {
	s.t.Helper()
	select {
	case <-s.Context().Done():
	case <-time.After(testTimeout):
		s.t.Fatalf("stream %d was not stopped", s.StreamID())
	}
	var stopped *quic.StreamError
	if err := context.Cause(s.Context()); !errors.As(err, &stopped) || !stopped.Remote || stopped.ErrorCode != code {
		s.t.Fatalf("stream %d: %v, want it stopped with %#x", s.StreamID(), err, uint64(code))
	}
}

func frame(kind uint64, payload []byte) []byte {
	b := quicvarint.Append(quicvarint.Append(nil, kind), uint64(len(payload)))
	return append(b, payload...)
}

func dataFrame(body string) []byte { return frame(frameData, []byte(body)) }

func varints(ns ...uint64) (b []byte) {
	for _, n := range ns {
		b = quicvarint.Append(b, n)
	}
	return b
}

// headersFrame returns a HEADERS frame with the given fields.
func headersFrame(fields ...message.Field) []byte {
	return frame(frameHeaders, appendFields([]byte{0, 0}, fields))
}

// getFields returns the fields of a GET request for path.
func getFields(path string, more ...message.Field) []message.Field {
	return requestFields("GET", path, more...)
}

func requestFields(method, path string, more ...message.Field) []message.Field {
	return append([]message.Field{
		{Name: ":method", Value: method}, {Name: ":scheme", Value: "https"},
		{Name: ":authority", Value: "edge.test"}, {Name: ":path", Value: path},
	}, more...)
}

// browserFields are typical request headers of a browser.
var browserFields = []message.Field{
	{Name: "user-agent", Value: "Mozilla/5.0 (X11; Linux x86_64)"}, {Name: "accept", Value: "*/*"},
	{Name: "accept-encoding", Value: "gzip, deflate, br"}, {Name: "cookie", Value: "a=1"},
}
