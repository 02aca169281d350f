package script

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

// writeTimeout limits each write to a hijacked connection.
const writeTimeout = time.Minute

// hijack takes over the connection. If it cannot, as over HTTP/2, it responds with 501.
func hijack(w http.ResponseWriter) (net.Conn, *bufio.ReadWriter, bool) {
	conn, buf, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, "this endpoint needs HTTP/1.1: "+err.Error(), http.StatusNotImplemented)
		return nil, nil, false
	}
	return conn, buf, true
}

// close closes the connection without a response.
func (s *Script) close(w http.ResponseWriter, r *http.Request) {
	p := newParams(r)
	reset, delay := p.flag("rst"), p.delay("delay", 0)
	if !p.ok(w) || !wait(r, delay) {
		return
	}
	abort(w, reset)
}

// closeDelimited sends an HTTP/1.0 response whose body ends when the connection closes.
func (s *Script) closeDelimited(w http.ResponseWriter, r *http.Request) {
	p := newParams(r)
	size, truncate := p.size("size", 1000), p.size("truncate", -1)
	fields := p.fields("header")
	if !p.ok(w) {
		return
	}
	conn, buf, ok := hijack(w)
	if !ok {
		return
	}
	defer conn.Close()
	fmt.Fprint(buf, "HTTP/1.0 200 OK\r\nContent-Type: application/octet-stream\r\n")
	for _, f := range fields {
		fmt.Fprintf(buf, "%s: %s\r\n", f.name, f.value)
	}
	fmt.Fprint(buf, "\r\n")
	if truncate >= 0 {
		size = min(size, truncate)
	}
	copyWithTimeout(conn, buf.Writer, &patternReader{size: size})
	if truncate >= 0 {
		resetOnClose(conn) // so that the client can detect the truncation
	}
}

// sendRawBytes sends its "bytes" parameter verbatim. It closes the connection once the "keep" duration
// has passed or the client has closed it.
func (s *Script) sendRawBytes(w http.ResponseWriter, r *http.Request) {
	p := newParams(r)
	text, delay, keep := p.text("bytes"), p.delay("delay", 0), p.delay("keep", 0)
	if !p.ok(w) || !wait(r, delay) {
		return
	}
	conn, buf, ok := hijack(w)
	if !ok {
		return
	}
	defer conn.Close()
	conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	buf.WriteString(text)
	if buf.Flush() == nil && keep > 0 {
		conn.SetReadDeadline(time.Now().Add(keep))
		io.Copy(io.Discard, buf) // until the client closes
	}
}

// hang never responds. It aborts when the client disconnects or the "for" duration has passed.
func (s *Script) hang(w http.ResponseWriter, r *http.Request) {
	p := newParams(r)
	d := p.delay("for", delayMax)
	if !p.ok(w) {
		return
	}
	wait(r, d)
	panic(http.ErrAbortHandler)
}

// copyWithTimeout copies body to w, allowing writeTimeout for every 64 KiB.
func copyWithTimeout(conn net.Conn, w *bufio.Writer, body io.Reader) {
	for {
		conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := io.CopyN(w, body, 64<<10); err != nil {
			w.Flush()
			return
		}
	}
}
