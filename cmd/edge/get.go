package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/textproto"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"edgecdn/server"
	"edgecdn/server/congestion"
)

// getCmd is a small HTTP client that explains how caches handled a response.
type getCmd struct {
	URL      string        `arg:"" help:"URL to fetch. The scheme defaults to http."`
	HTTP1    bool          `name:"http1" xor:"protocol" help:"Use HTTP/1.1."`
	HTTP2    bool          `name:"http2" xor:"protocol" help:"Use HTTP/2 (https only)."`
	HTTP3    bool          `name:"http3" xor:"protocol" help:"Use HTTP/3 (https only)."`
	Repeat   int           `short:"n" default:"1" placeholder:"N" help:"Fetch N times, sequentially on the same connection."`
	Header   []string      `short:"H" sep:"none" placeholder:"NAME:VALUE" help:"Request header to send; may be repeated."`
	Method   string        `short:"X" default:"GET" help:"Request method."`
	Head     bool          `short:"I" help:"Same as --method=HEAD."`
	Output   string        `short:"o" placeholder:"FILE" help:"Write the last response body to this file. With -, the body goes to standard output and the report to standard error."`
	Insecure bool          `short:"k" help:"Accept any certificate."`
	CACert   string        `name:"cacert" placeholder:"FILE" help:"Trust the certificate authorities in this PEM file."`
	Resolve  []string      `sep:"none" placeholder:"HOST:PORT:ADDR" help:"Connect to ADDR for HOST and PORT; may be repeated."`
	Timeout  time.Duration `default:"30s" help:"Timeout for each request."`
	Data     string        `env:"EDGE_DATA" default:"./data" placeholder:"DIR" help:"Data directory of a local node. Its development CA is trusted for loopback addresses."`
}

const getRepeatMax = 10_000

// Help implements kong.HelpProvider.
func (c *getCmd) Help() string {
	return `Shows the status, negotiated protocol and timing of each request, and explains the response's cache headers.

Examples:

  edge get --repeat 2 http://127.0.0.1:8080/         # a miss, then a hit
  edge get --http3 https://127.0.0.1:8443/           # over QUIC
  edge get --http2 -H 'Range: bytes=0-99' https://127.0.0.1:8443/video/1MB.bin
  edge get --http3 --resolve www.example.com:443:192.0.2.7 https://www.example.com/
  edge get -o page.html http://127.0.0.1:8080/

The exit code is 0 if every response was complete, regardless of its status.`
}

// Run fetches the URL and prints the report.
func (c *getCmd) Run() error { return c.run(os.Stdout, os.Stderr) }

// run writes the report to stdout, or to stderr if the body goes to stdout.
func (c *getCmd) run(stdout, stderr io.Writer) error {
	target, err := c.targetURL()
	if err != nil {
		return err
	}
	client, closeClient, err := c.client(target)
	if err != nil {
		return err
	}
	defer closeClient()
	report := stdout
	if c.Output == "-" {
		report = stderr
	}
	fmt.Fprintf(report, "%s %s%s\n", c.Method, target, client.trustNote)
	for i := range c.Repeat {
		body, closeBody := io.Discard, func() error { return nil }
		if i == c.Repeat-1 && c.Output == "-" {
			body = stdout
		} else if i == c.Repeat-1 && c.Output != "" {
			file, err := os.Create(c.Output)
			if err != nil {
				return fmt.Errorf("get: output: %w", err)
			}
			body, closeBody = file, file.Close
		}
		f, err := c.fetch(client, target, body)
		err = errors.Join(err, closeBody())
		fmt.Fprintf(report, "\n%d. ", i+1)
		f.report(report)
		if err != nil {
			return fmt.Errorf("get: %w", err)
		}
	}
	return nil
}

// targetURL checks the flags and returns the URL with its scheme.
func (c *getCmd) targetURL() (*url.URL, error) {
	if c.Head {
		c.Method = http.MethodHead
	}
	if c.Repeat < 1 || c.Repeat > getRepeatMax {
		return nil, fmt.Errorf("get: --repeat %d is out of range: use 1 to %d", c.Repeat, getRepeatMax)
	}
	text := c.URL
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	target, err := url.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("get: %w", err)
	}
	switch {
	case target.Scheme != "http" && target.Scheme != "https":
		return nil, fmt.Errorf("get: %s: only http and https URLs are supported", target)
	case target.Host == "":
		return nil, fmt.Errorf("get: %s: the URL has no host", target)
	case target.Scheme == "http" && (c.HTTP2 || c.HTTP3):
		return nil, fmt.Errorf("get: %s: HTTP/2 and HTTP/3 need https", target)
	}
	return target, nil
}

// getClient is a round tripper with a description of its TLS settings.
type getClient struct {
	http.RoundTripper
	trustNote string // for the report; see tlsConfig
}

func (c *getCmd) client(target *url.URL) (*getClient, func(), error) {
	dialAddress, err := c.addressMapper()
	if err != nil {
		return nil, nil, err
	}
	conf, trust, err := c.tlsConfig(target, dialAddress)
	if err != nil {
		return nil, nil, err
	}
	if c.HTTP3 {
		transport := &http3.Transport{
			TLSClientConfig:    conf,
			DisableCompression: true,
			Dial: func(ctx context.Context, address string, tc *tls.Config, qc *quic.Config) (*quic.Conn, error) {
				trace := httptrace.ContextClientTrace(ctx)
				trace.TLSHandshakeStart()
				qc.InitialPacketSize = congestion.InitialPacketSize
				conn, err := quic.DialAddr(ctx, dialAddress(address), tc, qc)
				if err != nil {
					return nil, err
				}
				trace.TLSHandshakeDone(conn.ConnectionState().TLS, nil)
				return conn, nil
			},
		}
		return &getClient{transport, trust}, func() { transport.Close() }, nil
	}
	var protocols http.Protocols
	protocols.SetHTTP1(!c.HTTP2)
	protocols.SetHTTP2(!c.HTTP1)
	transport := &http.Transport{
		TLSClientConfig:    conf,
		DisableCompression: true,
		Protocols:          &protocols,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, dialAddress(address))
		},
	}
	return &getClient{transport, trust}, transport.CloseIdleConnections, nil
}

// addressMapper returns a function that applies --resolve: it maps a URL's address to the address to
// dial.
func (c *getCmd) addressMapper() (func(string) string, error) {
	dial := map[string]string{}
	for _, entry := range c.Resolve {
		parts := strings.SplitN(entry, ":", 3)
		if len(parts) != 3 || parts[0] == "" || parts[1] == "" || strings.Trim(parts[2], "[]") == "" {
			return nil, fmt.Errorf("get: --resolve %s: write HOST:PORT:ADDR, such as www.example.com:443:192.0.2.7", entry)
		}
		dial[net.JoinHostPort(parts[0], parts[1])] = net.JoinHostPort(strings.Trim(parts[2], "[]"), parts[1])
	}
	return func(address string) string {
		if mapped, ok := dial[address]; ok {
			return mapped
		}
		return address
	}, nil
}

// tlsConfig returns the TLS configuration, and a note for the report if it skips verification or trusts
// the development CA.
func (c *getCmd) tlsConfig(target *url.URL, dialAddress func(string) string) (*tls.Config, string, error) {
	conf := &tls.Config{InsecureSkipVerify: c.Insecure}
	if target.Scheme != "https" {
		return conf, "", nil
	}
	if c.Insecure {
		return conf, "\naccepting any certificate", nil
	}
	file, trust := c.CACert, ""
	if file == "" {
		dev := server.DevelopmentCA(findData(c.Data))
		if _, err := os.Stat(dev); err != nil || !isLoopback(dialAddress(hostPort(target))) {
			return conf, "", nil
		}
		file, trust = dev, "\ntrusting the development CA "+dev+" (loopback only)"
	}
	var err error
	if conf.RootCAs, err = x509.SystemCertPool(); err != nil {
		conf.RootCAs = x509.NewCertPool()
	}
	if err := addCAs(conf.RootCAs, file); err != nil {
		return nil, "", fmt.Errorf("get: CA file: %w", err)
	}
	return conf, trust, nil
}

func hostPort(target *url.URL) string {
	port := target.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[target.Scheme]
	}
	return net.JoinHostPort(target.Hostname(), port)
}

func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// fetch sends one request and reads the whole response. It returns the partial result even on error.
func (c *getCmd) fetch(client *getClient, target *url.URL, body io.Writer) (*fetchResult, error) {
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	f := &fetchResult{startedAt: time.Now()}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, f.clientTrace()), c.Method, target.String(), nil)
	if err != nil {
		return f, err
	}
	req.Header.Set("User-Agent", "edge-get/"+version)
	for _, line := range c.Header {
		name, value, ok := strings.Cut(line, ":")
		if name = strings.TrimSpace(name); !ok || name == "" {
			return f, fmt.Errorf("--header %q: write NAME:VALUE", line)
		}
		if value = strings.TrimSpace(value); strings.EqualFold(name, "Host") {
			req.Host = value
		} else {
			req.Header.Add(name, value)
		}
	}
	resp, err := client.RoundTrip(req)
	if err != nil {
		return f, err
	}
	defer resp.Body.Close()
	f.mu.Lock()
	f.firstByte = time.Now()
	f.mu.Unlock()
	f.response = resp
	f.size, err = io.Copy(body, resp.Body)
	f.finishedAt = time.Now()
	if err != nil {
		return f, fmt.Errorf("the body ended early, after %d bytes: %w", f.size, err)
	}
	return f, nil
}

// clientTrace returns hooks that record timings and 1xx responses. The transport may call them from its
// own goroutines, even after the response has arrived.
func (f *fetchResult) clientTrace() *httptrace.ClientTrace {
	record := func(at *time.Time) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if at.IsZero() {
			*at = time.Now()
		}
	}
	return &httptrace.ClientTrace{
		ConnectStart: func(string, string) { record(&f.connectStart) },
		ConnectDone: func(_, _ string, err error) {
			if err == nil {
				record(&f.connectDone)
			}
		},
		TLSHandshakeStart: func() { record(&f.tlsStart) },
		TLSHandshakeDone:  func(tls.ConnectionState, error) { record(&f.tlsDone) },
		GotConn: func(info httptrace.GotConnInfo) {
			f.mu.Lock()
			defer f.mu.Unlock()
			// quic-go calls a new connection reused if its handshake ends before the request looks at it.
			f.connReused = info.Reused && f.tlsStart.IsZero()
		},
		Got1xxResponse: func(code int, header textproto.MIMEHeader) error {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.interimResponses = append(f.interimResponses, interimResponse{code, http.Header(header)})
			return nil
		},
	}
}
