package origin_test

// This file is a network of servers that can fail, for tests that run in a synctest bubble.

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"edgecdn/internal/listen"
)

// serverState is one of these constants, or a status with which the server answers everything at once.
type serverState string

const (
	up      serverState = "up"
	slow    serverState = "slow"  // takes three times as long
	stopped serverState = "stop"  // refuses connections, and finishes its requests
	crashed serverState = "crash" // refuses connections, and closes those that it has
	dark    serverState = "dark"  // the machine is off: not even connection attempts get an answer
	hanging serverState = "hang"  // accepts connections, and answers nothing
	stuck   serverState = "stuck" // answers only health checks
)

const (
	serviceTime = 600 * time.Millisecond
	healthPath  = "/healthz"
)

type server struct {
	name    string
	state   serverState
	changed chan struct{}     // closed when state changes
	conns   map[net.Conn]bool // true while it has a request
}

// network implements the simulated sockets of package listen. mu also guards the servers.
type network struct {
	mu       sync.Mutex
	servers  map[string]*server // by address
	random   *rand.Rand
	requests int // that reached a server, without health checks
}

func (n *network) add(name, address string) {
	n.servers[address] = &server{name: name, state: up, changed: make(chan struct{}), conns: map[net.Conn]bool{}}
}

// set changes the state of each server whose letter is in names.
func (n *network) set(names string, state serverState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.servers {
		if !strings.Contains(names, s.name) {
			continue
		}
		for conn, busy := range s.conns {
			if s.state == dark || state == crashed || (state == stopped && !busy) {
				conn.Close()
				delete(s.conns, conn)
			}
		}
		close(s.changed)
		s.state = state
		s.changed = make(chan struct{})
	}
}

func (n *network) stateOf(s *server) (state serverState, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return s.state, s.changed
}

// canAnswer reports whether some server would answer a request.
func (n *network) canAnswer() bool {
	for _, s := range n.servers {
		if state, _ := n.stateOf(s); state == up || state == slow {
			return true
		}
	}
	return false
}

func (n *network) Open(listen.Key) (any, error) { return nil, os.ErrInvalid }

func (n *network) Dialer(d *net.Dialer) listen.DialFunc {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		if d.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, d.Timeout)
			defer cancel()
		}
		return n.dial(ctx, n.servers[address])
	}
}

// dial repeats an unanswered connection attempt every second, like TCP.
func (n *network) dial(ctx context.Context, s *server) (net.Conn, error) {
	for pause := time.Millisecond; ; pause = time.Second {
		select {
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		case <-time.After(pause):
		}
		switch state, _ := n.stateOf(s); state {
		case dark:
		case stopped, crashed:
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		default:
			near, far := net.Pipe()
			go n.serve(s, far)
			return tcpPipe{near, far}, nil
		}
	}
}

// tcpPipe is the client's end of a pipe. It fails like a TCP connection.
type tcpPipe struct {
	net.Conn
	far net.Conn
}

// IsClosed replaces a look at the socket. A pipe refuses deadlines once either end is closed, and the server has none.
func (p tcpPipe) IsClosed() bool { return p.far.SetDeadline(time.Time{}) != nil }

func (p tcpPipe) Write(b []byte) (int, error) {
	n, err := p.Conn.Write(b)
	if err == io.ErrClosedPipe {
		err = &net.OpError{Op: "write", Net: "tcp", Err: os.NewSyscallError("write", syscall.EPIPE)}
	}
	return n, err
}

func (n *network) serve(s *server, conn net.Conn) {
	defer conn.Close()
	r := bufio.NewReaderSize(conn, 512)
	for {
		n.setBusy(s, conn, false)
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		r.Discard(r.Buffered()) // a request is one write
		n.setBusy(s, conn, true)
		status := n.work(s, strings.Contains(line, healthPath))
		_, err = fmt.Fprintf(conn, "HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n", status)
		if state, _ := n.stateOf(s); err != nil || state == stopped {
			return
		}
	}
}

func (n *network) setBusy(s *server, conn net.Conn, busy bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s.conns[conn] = busy
}

// work takes as long as s needs for a request, and returns the status of the response.
func (n *network) work(s *server, isCheck bool) int {
	n.mu.Lock()
	state := s.state
	duration := serviceTime*5/6 + time.Duration(n.random.Int64N(int64(serviceTime/3)))
	if !isCheck {
		n.requests++
	}
	n.mu.Unlock()

	status, err := strconv.Atoi(string(state))
	if err != nil {
		status = 200
	}
	switch {
	case isCheck || status != 200:
		duration = 2 * time.Millisecond
	case state == slow:
		duration *= 3
	}
	time.Sleep(duration)
	for {
		state, changed := n.stateOf(s)
		if state != hanging && state != dark && (state != stuck || isCheck) {
			return status
		}
		<-changed
	}
}
