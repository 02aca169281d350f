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

	"golang.org/x/sync/errgroup"
)

const (
	// idleConnections is the number of connections opened to each server. Both ends of all of them fit
	// within a limit of 20,000 open files.
	idleConnections = 9000
	// idleVisitsPerSecond is a limit. The rate matters, because later visits reuse what earlier ones have freed.
	idleVisitsPerSecond = 250
	idleVisitorsAtOnce  = 4
	// idlePause is the time from the last visit to the measurement.
	idlePause = 2 * time.Second
	pageFiles = 30
	// filesPerHTTP1Conn is one connection's part of a page, which browsers divide among six.
	filesPerHTTP1Conn = pageFiles / 6
)

// measureIdle opens many connections, loads a page on each, and measures the growth of the server's memory.
func measureIdle(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	r := s.newResult(t)
	r.Text = fmt.Sprintf("Growth of resident memory in MB for %d keep-alive connections, %v after the last visit. "+
		"Each has loaded a page of %d files with a browser's headers, or %d of them over HTTP/1.1. "+
		"edge returns free memory to the system only after an idle minute. In the HTTP/3 row, nginx uses HTTP/2.",
		idleConnections, idlePause, pageFiles, filesPerHTTP1Conn)
	s.idleTimeout = time.Hour // the first connection must outlast the last visit
	defer func() { s.idleTimeout = 0 }()
	var nginxMB float64
	for _, name := range []string{"without TLS", "TLS 1.3", "HTTP/2", "HTTP/3"} {
		edgeMB, err := idleMegabytes(ctx, s, s.newEdge, name)
		if err == nil && name != "HTTP/3" {
			nginxMB, err = idleMegabytes(ctx, s, s.newNginx, name)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		r.Rows = append(r.Rows, formatRow(name, "%.0f", []float64{edgeMB, nginxMB}))
	}
	t.servers = []*server{s.edgeNode, s.nginx} // for their names
	r.Columns = t.columns()
	return r, nil
}

// idleMegabytes measures one cell with a new server, because a used one would reuse free memory.
func idleMegabytes(ctx context.Context, s *suite, start serverStarter, protocol string) (float64, error) {
	defer s.stopProcessesFrom(len(s.processes))
	srv, err := start(ctx)
	if err != nil {
		return 0, err
	}
	before, err := srv.residentBytesByProcess()
	if err != nil {
		return 0, err
	}
	closers := make([]func(), idleConnections)
	defer func() {
		for _, closeConn := range closers {
			if closeConn != nil {
				closeConn()
			}
		}
	}()
	pace := time.NewTicker(time.Second / idleVisitsPerSecond)
	defer pace.Stop()
	visitors, visitCtx := errgroup.WithContext(ctx)
	visitors.SetLimit(idleVisitorsAtOnce)
	for i := 0; i < idleConnections && visitCtx.Err() == nil; i++ {
		<-pace.C
		visitors.Go(func() (err error) {
			closers[i], err = visitAndStay(visitCtx, srv, protocol)
			return err
		})
	}
	if err := visitors.Wait(); err != nil {
		return 0, fmt.Errorf("%s: %w", srv.name, err)
	}
	select {
	case <-time.After(idlePause):
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	after, err := srv.residentBytesByProcess()
	grown := 0.0
	for pid, bytes := range after { // only those that remain: nginx's cache loader exits after a minute
		grown += bytes - before[pid]
	}
	return grown / 1e6, err
}

// visitAndStay opens a connection for a row of the table, and loads a page on it. Unless closeConn is nil, the
// caller must call it.
func visitAndStay(ctx context.Context, srv *server, protocol string) (closeConn func(), err error) {
	base := "https://" + srv.tlsAddr
	switch protocol {
	case "HTTP/3":
		h3 := newHTTP3()
		return func() { h3.Close() }, loadIdlePage(ctx, h3, base, pageFiles, pageFiles)
	case "HTTP/2":
		h2 := &http.Transport{TLSClientConfig: newClientTLS(), Protocols: new(http.Protocols)}
		h2.Protocols.SetHTTP2(true)
		return h2.CloseIdleConnections, loadIdlePage(ctx, h2, base, pageFiles, pageFiles)
	}
	c, err := dialHTTP1(ctx, srv, protocol != "without TLS")
	if err != nil {
		return nil, err
	}
	c.SetDeadline(time.Now().Add(time.Minute))
	transport := connTransport{c, bufio.NewReader(c)}
	return func() { resetConns([]net.Conn{c}) }, loadIdlePage(ctx, transport, base, filesPerHTTP1Conn, 1)
}

// loadIdlePage requests an uncached document, and then its cached files, atOnce at a time.
func loadIdlePage(ctx context.Context, transport http.RoundTripper, base string, files, atOnce int) error {
	const respond = "/_origin/respond?size=%d&header=Cache-Control:%s&file=%d"
	if err := fetchAsBrowser(ctx, transport, base+fmt.Sprintf(respond, 20_000, "no-store", 0)); err != nil {
		return err
	}
	var requests errgroup.Group
	requests.SetLimit(atOnce)
	for file := 1; file < files; file++ {
		size := 1000 * (1 + file%5)
		if file == 2 {
			size = 80_000
		}
		url := base + fmt.Sprintf(respond, size, "max-age%3D3600", file)
		requests.Go(func() error { return fetchAsBrowser(ctx, transport, url) })
	}
	return requests.Wait()
}

func fetchAsBrowser(ctx context.Context, transport http.RoundTripper, url string) error {
	req, err := newBrowserRequest(ctx, url)
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	return discardOK(resp)
}

// connTransport sends HTTP/1.1 requests on one connection, one after the other.
type connTransport struct {
	conn net.Conn
	in   *bufio.Reader
}

// RoundTrip implements http.RoundTripper.
func (t connTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := req.Write(t.conn); err != nil {
		return nil, err
	}
	return http.ReadResponse(t.in, req)
}

func dialHTTP1(ctx context.Context, srv *server, secure bool) (net.Conn, error) {
	if secure {
		return (&tls.Dialer{Config: newClientTLS("http/1.1")}).DialContext(ctx, "tcp", srv.tlsAddr)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", srv.plainAddr)
}

// openIdleConn opens a connection without TLS, and requests a 1 kB body on it.
func openIdleConn(ctx context.Context, srv *server) (net.Conn, error) {
	c, err := dialHTTP1(ctx, srv, false)
	if err != nil {
		return nil, err
	}
	return c, requestSmallBody(c, bufio.NewReaderSize(c, 2048), srv.plainAddr)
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
	return discardOK(resp)
}

// discardOK reads a response, whose status must be 200.
func discardOK(resp *http.Response) error {
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	_, err := io.Copy(io.Discard, resp.Body)
	return err
}

// residentBytesByProcess returns the resident memory of the process and of each of its children.
func (p *process) residentBytesByProcess() (map[int]float64, error) {
	pids, err := p.pids()
	resident := map[int]float64{}
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return nil, err
		}
		_, rest, _ := strings.Cut(string(text), "VmRSS:")
		number, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
		kb, err := strconv.ParseFloat(number, 64)
		if err != nil {
			return nil, fmt.Errorf("VmRSS: %w", err)
		}
		resident[pid] = kb * 1024
	}
	return resident, err
}

// resetConns closes connections without leaving their ports in TIME_WAIT.
func resetConns(conns []net.Conn) {
	for _, c := range conns {
		if tcp, ok := c.(*net.TCPConn); ok {
			tcp.SetLinger(0)
		}
		if c != nil {
			c.Close()
		}
	}
}
