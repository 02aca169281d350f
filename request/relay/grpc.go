package relay

// grpc.go implements gRPC's message framing, status codes and timeouts.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"edgecdn/internal/unit"
)

// Code is a gRPC status code.
type Code uint8

// The codes that the edge reports itself, and the number of all codes.
const (
	Canceled          Code = 1
	Unknown           Code = 2
	DeadlineExceeded  Code = 4
	PermissionDenied  Code = 7
	ResourceExhausted Code = 8
	Unimplemented     Code = 12
	Internal          Code = 13
	Unavailable       Code = 14
	Unauthenticated   Code = 16
	NumCodes               = 17
)

// ParseCode reads a grpc-status field. A missing or invalid one is Unknown.
func ParseCode(value string) Code {
	n, err := strconv.ParseUint(value, 10, 8)
	if err != nil || n >= NumCodes {
		return Unknown
	}
	return Code(n)
}

// CodeOf maps an HTTP error status to a gRPC code.
func CodeOf(status int) Code {
	switch status {
	case http.StatusUnauthorized:
		return Unauthenticated
	case http.StatusForbidden:
		return PermissionDenied
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return Unimplemented
	case http.StatusRequestEntityTooLarge, http.StatusTooManyRequests, http.StatusRequestHeaderFieldsTooLarge:
		return ResourceExhausted
	case http.StatusMisdirectedRequest, http.StatusTooEarly, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return Unavailable
	}
	return Internal
}

// Status is an error that ends a gRPC call.
type Status struct {
	Code    Code
	Message string
}

func (s *Status) Error() string { return s.Message }

// Trailers returns grpc-status and grpc-message.
func (s *Status) Trailers() []struct{ Name, Value string } {
	var message []byte
	for _, c := range []byte(s.Message) {
		if c < ' ' || c > '~' || c == '%' {
			message = fmt.Appendf(message, "%%%02X", c)
		} else {
			message = append(message, c)
		}
	}
	return []struct{ Name, Value string }{{"grpc-status", strconv.Itoa(int(s.Code))}, {"grpc-message", string(message)}}
}

// ParseTimeout parses a grpc-timeout header. It returns false if the value is empty, invalid or
// overflows a Duration.
func ParseTimeout(value string) (time.Duration, bool) {
	if len(value) < 2 || len(value) > 9 {
		return 0, false
	}
	units := [...]time.Duration{time.Hour, time.Minute, time.Second, time.Millisecond, time.Microsecond, time.Nanosecond}
	i := strings.IndexByte("HMSmun", value[len(value)-1])
	n, err := strconv.ParseUint(value[:len(value)-1], 10, 32)
	if i < 0 || err != nil || time.Duration(n) > math.MaxInt64/units[i] {
		return 0, false
	}
	return time.Duration(n) * units[i], true
}

// prefixBytes is the size of a message's prefix: a compression flag and the length.
const prefixBytes = 5

// messageScanner finds the ends of gRPC messages.
type messageScanner struct {
	prefixLen int   // prefix bytes read so far
	remaining int64 // the partly read length, then the payload bytes left
}

func (s *messageScanner) atBoundary() bool { return s.prefixLen == 0 }

func (s *messageScanner) scan(p []byte) int {
	n := 1
	if s.prefixLen == prefixBytes {
		n = int(min(s.remaining, int64(len(p))))
		s.remaining -= int64(n)
	} else if s.prefixLen++; s.prefixLen > 1 {
		s.remaining = s.remaining<<8 | int64(p[0])
	}
	if s.prefixLen == prefixBytes && s.remaining == 0 {
		s.prefixLen = 0
	}
	return n
}

// Upload reads the request body of a gRPC call and checks its framing. It fails with a *Status if a
// message is too long or incomplete, or if the body is not gRPC.
type Upload struct {
	Body io.Reader
	// MaxBytes bounds each message.
	MaxBytes int64
	// AllowIdle, if set, is called before each read: with true between messages, when the client may be
	// idle.
	AllowIdle func(bool)

	messages messageScanner
	err      error
}

// Read implements io.Reader.
func (u *Upload) Read(p []byte) (n int, err error) {
	if u.err != nil {
		return 0, u.err
	}
	s := &u.messages
	if u.AllowIdle != nil {
		u.AllowIdle(s.atBoundary())
	}
	n, u.err = u.Body.Read(p)
	for at, start := 0, 0; at < n; {
		if s.atBoundary() {
			if start = at; p[at] > 1 {
				u.err = &Status{Internal, "the request body is not a sequence of gRPC messages"}
				return start, u.err
			}
		}
		if at += s.scan(p[at:n]); s.remaining > u.MaxBytes {
			u.err = &Status{ResourceExhausted, "a message is longer than " + unit.Bytes(u.MaxBytes).String()}
			return start, u.err
		}
	}
	switch {
	case u.err == io.EOF && !s.atBoundary():
		u.err = &Status{Internal, "the request body ended within a message"}
	case errors.Is(u.err, os.ErrDeadlineExceeded):
		u.err = fmt.Errorf("%w: %w", &Status{Unavailable, "the client stalled within a message"}, u.err)
	}
	return n, u.err
}

// CopyMessages copies the response body of a gRPC call. When drain is canceled, it fails with
// Unavailable after the current message. whole reports that no message was truncated, so trailers can
// follow.
func CopyMessages(drain context.Context, to io.Writer, body io.ReadCloser) (whole bool, err error) {
	var messages messageScanner
	if err = copyBody(drain, to, body, &messages); err == errDrained {
		err = &Status{Unavailable, "the node is shutting down"}
	}
	return messages.atBoundary(), err
}
