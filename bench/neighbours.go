package main

// neighbours.go measures whether one site keeps working while another site or one client takes all that it can.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"
)

const (
	neighboursMemory = 512 << 20
	hangingHost      = "hanging.test"
)

var neighbourCases = []neighbourCase{
	{name: "another site's origin hangs", host: hangingHost, connections: 3000, streams: 1, addresses: 250},
	{name: "the same, for one popular page", host: hangingHost, connections: 3000, streams: 1, addresses: 250, onePage: true},
	{name: "one client holds all that it can, HTTP/1.1", host: siteName, connections: 3000, streams: 1, addresses: 1, posts: true},
	{name: "one client holds all that it can, HTTP/2", host: siteName, connections: 30, streams: 100, addresses: 1, posts: true},
}

const neighboursText = "**Higher is better**: the share of one site's requests that succeed within 2 s, in all rounds together. " +
	"It gets 100 a second, each on a new connection: hits, misses and small uploads in turn. " +
	"Meanwhile 3,000 other requests stay open, and each that ends is repeated after a second. " +
	"They are either visitors from 250 addresses to a site whose origin never responds, " +
	"or one address that announces forms to the measured site and never sends them. " +
	"In parentheses is how many of them were waiting at the end of a round. Each server has 512 MiB."

const neighboursNote = "edge and nginx have their default limits and timeouts, which for nginx are one worker with 512 connections. " +
	"The last column raises `worker_connections` to 16,384, which these 3,000 requests cannot fill. " +
	"Neither nginx has `limit_conn`. Requests from many addresses to several sites can still fill edge."

// neighbourProxy is a column of the table.
type neighbourProxy struct {
	name    string
	program string // "" for edge
	flags   string // the configuration file follows them
	config  string // with {healthy} and {hanging} for the origins
}

const nginxFlags = "-p {dir} -e {dir}/error.log -c"

var neighbourProxies = []neighbourProxy{
	{"edge", "", "serve --config", edgeNeighboursConfig},
	{"nginx", "nginx", nginxFlags, "events {}\n" + nginxNeighboursConfig},
	{"nginx with more connections", "nginx", nginxFlags,
		"worker_rlimit_nofile 16384;\nevents { worker_connections 16384; }\n" + nginxNeighboursConfig},
}

const edgeNeighboursConfig = `data: {dir}/data
admin: {listen: "off"}
server:
  http: ["127.0.0.1:{port}"]
  https: ["127.0.0.1:{tls}"]
  tls: {certificates: [{cert: {dir}/../cert.pem, key: {dir}/../key.pem}]}
  access_log: {format: "off"}
origins:
  healthy: {url: "{healthy}"}
  hanging: {url: "{hanging}"}
hosts:
  - {names: ["*"], origin: healthy}
  - {names: [` + hangingHost + `], origin: hanging}
`

const nginxNeighboursConfig = `daemon off;
pid {dir}/pid;
http {
	access_log off;
	client_body_temp_path {dir}/body;
	proxy_temp_path {dir}/proxy;
	fastcgi_temp_path {dir}/fastcgi;
	uwsgi_temp_path {dir}/uwsgi;
	scgi_temp_path {dir}/scgi;
	proxy_cache_path {dir}/cache keys_zone=all:8m;
	proxy_cache all;
	server {
		listen 127.0.0.1:{port};
		listen 127.0.0.1:{tls} ssl http2;
		ssl_certificate {dir}/../cert.pem;
		ssl_certificate_key {dir}/../key.pem;
		location / { proxy_pass {healthy}; }
	}
	server {
		listen 127.0.0.1:{port};
		server_name ` + hangingHost + `;
		location / { proxy_pass {hanging}; }
	}
}
`

// neighbourCounts are the results of one cell.
type neighbourCounts struct {
	sent, succeeded int       // requests of the measured site
	waiting         []float64 // the other requests at the end of each round
}

// String rounds down, so that 100 % means that no request has failed.
func (c *neighbourCounts) String() string {
	return fmt.Sprintf("%d %% (%.0f)", 100*c.succeeded/c.sent, median(c.waiting))
}

func measureNeighbours(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	r := s.newResult(t)
	r.Text = neighboursText
	r.Columns = []string{""}
	for _, proxy := range neighbourProxies {
		r.Columns = append(r.Columns, proxy.name)
	}
	for _, c := range neighbourCases {
		cells := make([]neighbourCounts, len(neighbourProxies))
		for range s.rounds {
			for i, proxy := range neighbourProxies {
				if err := s.runNeighbours(ctx, proxy, c, &cells[i]); err != nil {
					return nil, fmt.Errorf("%s, %s: %w", c.name, proxy.name, err)
				}
			}
		}
		row := []string{c.name}
		for i := range cells {
			row = append(row, cells[i].String())
		}
		fmt.Println(t.name, strings.Join(row, "  "))
		r.Rows = append(r.Rows, row)
	}
	return r, nil
}

// runNeighbours measures one round with a new proxy and new origins, and adds it to counts.
func (s *suite) runNeighbours(ctx context.Context, proxy neighbourProxy, c neighbourCase, counts *neighbourCounts) error {
	limited, err := s.withMemoryLimit(neighboursMemory)
	if err != nil {
		return err
	}
	round, endRound := context.WithCancel(ctx)
	healthy := httptest.NewServer(http.HandlerFunc(serveHealthySite))
	defer healthy.Close()
	hanging := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-round.Done() }))
	defer hanging.Close()
	defer limited.close()
	defer endRound()

	srv, err := limited.startNeighbourProxy(ctx, proxy, healthy.URL, hanging.URL)
	if err != nil {
		return err
	}
	for i := range siteRequestKinds {
		if err := requestSite(ctx, srv.plainAddr, i); err != nil {
			return fmt.Errorf("without neighbours: %w", err)
		}
	}
	others := c.start(round, srv)
	select {
	case <-time.After(s.warmup):
	case <-ctx.Done():
	}
	sent, succeeded := loadSite(ctx, srv.plainAddr, s.duration)
	counts.sent += sent
	counts.succeeded += succeeded
	waiting := others.waiting.Load()
	counts.waiting = append(counts.waiting, float64(waiting))
	endRound()
	others.running.Wait()
	if waiting == 0 && ctx.Err() == nil {
		return errors.New("none of the other requests is open, so the round had no load")
	}
	return ctx.Err()
}

func (s *suite) startNeighbourProxy(ctx context.Context, proxy neighbourProxy, healthy, hanging string) (_ *server, err error) {
	program := s.edgePath
	if proxy.program != "" {
		program, err = s.findProgram(proxy.program, "-v")
		if err != nil {
			return nil, err
		}
	}
	config := strings.NewReplacer("{healthy}", healthy, "{hanging}", hanging).Replace(proxy.config)
	args := append(strings.Fields(proxy.flags), "{dir}/config")
	return s.startProxy(ctx, proxy.name, program, map[string]string{"config": config}, args...)
}

// serveHealthySite reads the request's body, and responds with a cacheable page that names the target.
func serveHealthySite(w http.ResponseWriter, r *http.Request) {
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return
	}
	w.Header().Set("Cache-Control", "max-age=3600")
	io.WriteString(w, r.RequestURI)
}
