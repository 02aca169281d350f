package relay

// events.go parses server-sent events (WHATWG HTML 9.2.6).

import (
	"bytes"
	"context"
	"io"
	"strconv"
	"time"
)

// lineBytesMax is how many bytes of a line are parsed. A longer event ID is treated as empty.
const lineBytesMax = 1 << 10

const byteOrderMark = "\xef\xbb\xbf"

// eventScanner finds the ends of events, and of comments between them.
type eventScanner struct {
	line    []byte // the start of the current line
	afterCR bool   // a line feed that comes next belongs to the previous line
	inEvent bool

	// id and hasID describe the current event or, at a boundary, the one that just ended.
	id         string
	hasID      bool
	retryDelay time.Duration // the latest reconnection time, 0 for none
}

func (s *eventScanner) atBoundary() bool { return len(s.line) == 0 && !s.inEvent }

func (s *eventScanner) scan(p []byte) int {
	if s.atBoundary() {
		s.id, s.hasID = "", false
	}
	if s.afterCR {
		if s.afterCR = false; p[0] == '\n' {
			return 1
		}
	}
	end := bytes.IndexAny(p, "\r\n")
	if end < 0 {
		end = len(p)
	}
	s.line = append(s.line, p[:min(end, lineBytesMax-len(s.line))]...)
	if end == len(p) {
		return end
	}
	s.endLine()
	if bytes.HasPrefix(p[end:], []byte("\r\n")) {
		return end + 2
	}
	s.afterCR = p[end] == '\r'
	return end + 1
}

func (s *eventScanner) endLine() {
	line, truncated := bytes.TrimPrefix(s.line, []byte(byteOrderMark)), len(s.line) == lineBytesMax
	s.line = s.line[:0]
	name, value, _ := bytes.Cut(line, []byte(":"))
	value = bytes.TrimPrefix(value, []byte(" "))
	s.inEvent = len(line) > 0 && (s.inEvent || len(name) > 0)
	switch string(name) {
	case "id":
		if truncated {
			value = nil
		}
		if bytes.IndexByte(value, 0) < 0 {
			s.id, s.hasID = string(value), true
		}
	case "retry":
		if ms, err := strconv.ParseUint(string(value), 10, 32); err == nil {
			s.retryDelay = time.Duration(ms) * time.Millisecond
		}
	}
}

// CopyEvents copies an event stream. When drain is canceled, it returns nil after the current event.
func CopyEvents(drain context.Context, to io.Writer, body io.ReadCloser) error {
	if err := copyBody(drain, to, body, new(eventScanner)); err != errDrained {
		return err
	}
	return nil
}
