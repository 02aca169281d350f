package main

// failover_endpoint.go has an origin server that fails on command, down to the level of packets.

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	serviceTime     = 600 * time.Millisecond
	serviceJitter   = 100 * time.Millisecond // in both directions
	healthPath      = "/healthz"             // answered without serviceTime
	cacheablePrefix = "/public/"
	endpointBody    = "ok"
)

type endpointState int

const (
	stateCrashed endpointState = iota // resets its connections, and refuses new ones
	stateStopped                      // finishes its requests, and refuses new connections
	stateUp
	stateFailing     // answers everything with 500 at once
	stateUnavailable // answers everything with 503 at once
	stateHanging     // accepts connections, and answers nothing
	stateDead        // drops all packets, and has lost its connections when it returns
)

// mockEndpoint is an origin server for HTTP/1.1 and h2c. It begins in stateCrashed.
type mockEndpoint struct {
	mu       sync.Mutex
	address  string // port 0 is replaced at the first start
	state    endpointState
	changed  chan struct{}    // closed when the state changes
	listener *net.TCPListener // nil while connections are refused
	server   *http.Server
	conns    map[*net.TCPConn]struct{}
}

func (e *mockEndpoint) current() (state endpointState, changed <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.state, e.changed
}

func (e *mockEndpoint) isUp() bool {
	state, _ := e.current()
	return state == stateUp
}

func (e *mockEndpoint) close() {
	_ = e.setState(stateCrashed) // it opens nothing, so it cannot fail
}

func (e *mockEndpoint) setState(state endpointState) error {
	stopped, err := e.enter(state)
	if stopped != nil {
		// This closes the idle connections now, and the others after their responses.
		stopped.SetKeepAlivesEnabled(false)
	}
	return err
}

// enter changes the state. It returns the server if that has to finish its requests.
func (e *mockEndpoint) enter(state endpointState) (stopped *http.Server, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if state == stateCrashed || e.state == stateDead {
		e.stopListening()
		for conn := range e.conns {
			resetConns([]net.Conn{conn})
		}
	}
	if e.changed != nil {
		close(e.changed)
	}
	e.state = state
	e.changed = make(chan struct{})
	switch state {
	case stateCrashed:
		return nil, nil
	case stateStopped:
		e.stopListening()
		return e.server, nil
	}
	if err := e.listen(); err != nil || state != stateDead {
		return nil, err
	}
	for conn := range e.conns {
		_ = dropPackets(conn) // it may just have been closed
	}
	return nil, dropPackets(e.listener)
}

func (e *mockEndpoint) listen() error {
	if e.listener != nil {
		return nil
	}
	var config net.ListenConfig
	config.SetMultipathTCP(false) // such a socket would refuse dropPackets
	listener, err := config.Listen(context.Background(), "tcp4", e.address)
	if err != nil {
		return err
	}
	if e.conns == nil {
		e.conns = map[*net.TCPConn]struct{}{}
	}
	e.address = listener.Addr().String()
	e.listener = listener.(*net.TCPListener)
	e.server = &http.Server{Handler: e, ConnState: e.trackConn, Protocols: new(http.Protocols)}
	e.server.Protocols.SetHTTP1(true)
	e.server.Protocols.SetUnencryptedHTTP2(true)
	go e.server.Serve(listener)
	return nil
}

func (e *mockEndpoint) stopListening() {
	if e.listener != nil {
		e.listener.Close()
		e.listener = nil
	}
}

func (e *mockEndpoint) trackConn(conn net.Conn, state http.ConnState) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case state == http.StateClosed:
		delete(e.conns, conn.(*net.TCPConn))
	case state == http.StateNew && e.state == stateCrashed: // it was accepted just before the crash
		resetConns([]net.Conn{conn})
	case state == http.StateNew:
		e.conns[conn.(*net.TCPConn)] = struct{}{}
	}
}

// dropPackets makes a socket discard all that it receives. Unlike a firewall rule, it needs no privileges.
func dropPackets(socket syscall.Conn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	acceptNothing := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	var attachErr error
	err = raw.Control(func(fd uintptr) {
		attachErr = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &acceptNothing)
	})
	return errors.Join(err, attachErr)
}

func (e *mockEndpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	state, _ := e.current()
	switch state {
	case stateFailing:
		w.WriteHeader(http.StatusInternalServerError)
		return
	case stateUnavailable:
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if r.URL.Path != healthPath {
		<-time.After(serviceTime - serviceJitter + rand.N(2*serviceJitter))
	}
	state, changed := e.current()
	for state == stateHanging || state == stateDead {
		<-changed
		state, changed = e.current()
	}
	if strings.HasPrefix(r.URL.Path, cacheablePrefix) {
		w.Header().Set("Cache-Control", "max-age=6")
	}
	io.WriteString(w, endpointBody)
}
