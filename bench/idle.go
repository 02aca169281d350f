package main

// idle.go measures the memory cost of idle connections.

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

// idleConnections is the number of connections opened to each server. Both ends of all of them fit
// within a limit of 20,000 open files.
const idleConnections = 9000

// measureIdle opens many connections, sends one request on each, and measures the growth of the
// server's memory.
func measureIdle(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	r := s.newResult(t)
	r.Text = fmt.Sprintf("Growth of resident memory in MB for %d keep-alive connections, one second after a 1 kB request on each. edge returns free memory to the system only after an idle minute. In the HTTP/3 row, nginx uses HTTP/2.", idleConnections)
	for _, name := range []string{"without TLS", "TLS 1.3", "HTTP/2", "HTTP/3"} {
		var grown []float64
		t.servers = nil
		for _, start := range []serverStarter{s.newEdge, s.newNginx} { // new servers: a used one would reuse free memory
			srv, err := start(ctx)
			if err != nil {
				return nil, err
			}
			bytes, err := idleMemoryGrowth(ctx, srv, name)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", srv.name, err)
			}
			t.servers, grown = append(t.servers, srv), append(grown, bytes/1e6)
		}
		r.Columns, r.Rows = t.columns(), append(r.Rows, formatRow(name, "%.0f", grown))
	}
	return r, nil
}

func idleMemoryGrowth(ctx context.Context, srv *server, protocol string) (float64, error) {
	before, err := srv.residentBytes()
	if err != nil {
		return 0, err
	}
	for i := range idleConnections {
		closeConn, err := openIdle(ctx, srv, protocol)
		if err != nil {
			return 0, fmt.Errorf("connection %d: %w", i+1, err)
		}
		defer closeConn()
	}
	select { // do not count memory that the server releases within a second
	case <-time.After(time.Second):
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	after, err := srv.residentBytes()
	return after - before, err
}

// openIdle opens a connection for a row of the table, and requests a 1 kB body on it.
func openIdle(ctx context.Context, srv *server, protocol string) (closeConn func(), err error) {
	var transport http.RoundTripper
	switch {
	case protocol == "HTTP/3" && srv.udpAddr != "":
		h3 := newHTTP3()
		transport, closeConn = h3, func() { h3.Close() }
	case protocol == "HTTP/3" || protocol == "HTTP/2":
		h2 := &http.Transport{TLSClientConfig: newClientTLS(), Protocols: new(http.Protocols)}
		h2.Protocols.SetHTTP2(true)
		transport, closeConn = h2, h2.CloseIdleConnections
	default:
		c, err := openIdleConn(ctx, srv, protocol != "without TLS")
		return func() { resetConns([]net.Conn{c}) }, err
	}
	_, err = fetchWith(ctx, transport, "https://"+srv.tlsAddr+"/video/1kB.bin", make([]byte, 1024))
	return closeConn, err
}

func openIdleConn(ctx context.Context, srv *server, secure bool) (c net.Conn, err error) {
	address := srv.plainAddr
	if secure {
		address = srv.tlsAddr
		c, err = (&tls.Dialer{Config: newClientTLS("http/1.1")}).DialContext(ctx, "tcp", address)
	} else {
		c, err = (&net.Dialer{}).DialContext(ctx, "tcp", address)
	}
	if err != nil {
		return nil, err
	}
	return c, requestSmallBody(c, bufio.NewReaderSize(c, 2048), address)
}

// requestSmallBody requests a 1 kB body on c and reads the response.
func requestSmallBody(c net.Conn, in *bufio.Reader, host string) error {
	c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := fmt.Fprintf(c, "GET /video/1kB.bin HTTP/1.1\r\nHost: %s\r\n\r\n", host); err != nil {
		return err
	}
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// residentBytes returns the resident memory of the process and its children.
func (p *process) residentBytes() (float64, error) {
	pids, err := p.pids()
	total := 0.0
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, err
		}
		_, rest, _ := strings.Cut(string(text), "VmRSS:")
		number, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
		kb, err := strconv.ParseFloat(number, 64)
		if err != nil {
			return 0, fmt.Errorf("VmRSS: %w", err)
		}
		total += kb * 1024
	}
	return total, err
}
