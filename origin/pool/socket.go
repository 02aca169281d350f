package pool

// socket.go handles endpoints that are Unix sockets.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"
	"unicode"

	"edgecdn/internal/listen"
)

const (
	// socketPathMax is the longest path that fits in a socket address.
	socketPathMax = 107
	// The pause after finding a socket's backlog full doubles between these limits.
	backlogPauseMin = 2 * time.Millisecond
	backlogPauseMax = 200 * time.Millisecond
)

// SocketPath returns the path in an address such as unix:/run/app.sock. "unix:80" is a host and a port.
func SocketPath(address string) (path string, isSocket bool) {
	if !strings.HasPrefix(address, "unix:/") {
		return "", false
	}
	return strings.TrimPrefix(address, "unix:"), true
}

// IsSocket reports whether the endpoint is a Unix socket.
func (e Endpoint) IsSocket() bool {
	_, isSocket := SocketPath(e.Address)
	return isSocket
}

// socketPathProblem returns why path is not valid for a socket, or "".
func socketPathProblem(path string) string {
	switch {
	case len(path) > socketPathMax:
		return fmt.Sprintf("the path has %d bytes: the limit for a Unix socket is %d", len(path), socketPathMax)
	case strings.HasSuffix(path, "/") || strings.ContainsFunc(path, unicode.IsControl):
		return fmt.Sprintf("%q is not a valid path for a Unix socket: name a file, such as unix:/run/app/app.sock", path)
	}
	return ""
}

// DialEndpoint connects to an endpoint's address with dial. network applies unless that is a Unix socket.
//
// A socket whose backlog is full refuses at once, where TCP would repeat its SYN. So DialEndpoint tries again until
// ctx ends.
func DialEndpoint(ctx context.Context, dial listen.DialFunc, network, address string) (net.Conn, error) {
	path, isSocket := SocketPath(address)
	if !isSocket {
		return dial(ctx, network, address)
	}
	for pause := backlogPauseMin; ; pause = min(2*pause, backlogPauseMax) {
		conn, err := dial(ctx, "unix", path)
		if !errors.Is(err, syscall.EAGAIN) {
			return conn, err
		}
		select {
		case <-time.After(jitter(pause)):
		case <-ctx.Done():
			return nil, fmt.Errorf("the backlog of %s is full: %w", path, ctx.Err())
		}
	}
}
