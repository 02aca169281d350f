package main

// failover_proxies.go configures the proxies of the failover topic. Each gets a host for every cell, and a default
// host for startProxy's probe. failoverNote describes the settings.

import (
	"context"
	"fmt"
	"net/http"
	"strings"
)

type failoverProxy struct {
	name    string
	program string // "" for edge
	flags   string // the configuration file follows them
	config  func([]*failoverCell) string
}

var failoverProxies = []failoverProxy{
	{"edge", "", "serve --config", edgeFailoverConfig},
	{"nginx", "nginx", "-p {dir} -e {dir}/error.log -c", nginxFailoverConfig},
	{"HAProxy", "haproxy", "-db -f", haproxyFailoverConfig},
}

// startFailoverProxy starts a proxy in front of the cells, and checks that it reaches an endpoint of each.
func (s *suite) startFailoverProxy(ctx context.Context, proxy failoverProxy, cells []*failoverCell) (err error) {
	program := s.edgePath
	if proxy.program != "" {
		program, err = s.findProgram(proxy.program, "-v")
		if err != nil {
			return err
		}
	}
	files := map[string]string{"config": proxy.config(cells)}
	args := append(strings.Fields(proxy.flags), "{dir}/config")
	srv, err := s.startProxy(ctx, proxy.name+"-failover", program, files, args...)
	if err != nil {
		return err
	}
	for _, cell := range cells {
		cell.proxyAddr = srv.plainAddr
		probe := func() error { return cell.exchange(ctx, cellRequest{method: http.MethodGet, path: healthPath}) }
		if err := srv.await(ctx, probe); err != nil {
			return err
		}
	}
	return nil
}

// eachEndpoint formats the address of each endpoint, followed by standbyText for a standby and by "" for others.
func (c *failoverCell) eachEndpoint(format, standbyText string) string {
	var b strings.Builder
	for i, endpoint := range c.endpoints {
		role := ""
		if c.setup.standby && i > 0 {
			role = standbyText
		}
		fmt.Fprintf(&b, format, endpoint.address, role)
	}
	return b.String()
}

func edgeFailoverConfig(cells []*failoverCell) string {
	var origins, hosts strings.Builder
	for _, c := range cells {
		fmt.Fprintf(&origins, "  %s:\n    url: http://%s\n", c.name, c.endpoints[0].address)
		if c.isBasic() {
			origins.WriteString("    header_timeout: 10s\n")
		}
		if c.variant.http2 {
			origins.WriteString("    protocol: h2\n")
		}
		if len(c.endpoints) > 1 {
			origins.WriteString("    endpoints:\n" + c.eachEndpoint("      - {address: %q%s}\n", ", priority: 1"))
		}
		if c.setup.checked {
			fmt.Fprintf(&origins, "    health: {type: http, path: %s, interval: 5s}\n", healthPath)
		}
		fmt.Fprintf(&hosts, "  - {names: [%s], origin: %s}\n", c.host(), c.name)
	}
	return fmt.Sprintf(`data: {dir}/data
admin: {listen: "off"}
server:
  http: ["127.0.0.1:{port}"]
  access_log: {format: "off"}
  limits: {connections_per_address: 4000, connections_per_prefix: 4000}
origins:
  probe: {url: "http://{origin}"}
%shosts:
  - {names: ["*"], origin: probe}
%s`, &origins, &hosts)
}

// nginxFailoverConfig keeps nginx's own max_fails=1 and fail_timeout=10s. It has no active health checks,
// and no HTTP/2 to origins.
func nginxFailoverConfig(cells []*failoverCell) string {
	var hosts strings.Builder
	for _, c := range cells {
		servers := c.eachEndpoint("server %s%s; ", " backup")
		fmt.Fprintf(&hosts, "\tupstream %s { %skeepalive 32; }\n", c.name, servers)
		fmt.Fprintf(&hosts, "\tserver { listen 127.0.0.1:{port}; server_name %s; ", c.host())
		if c.isBasic() {
			hosts.WriteString("proxy_read_timeout 10s; ")
		}
		fmt.Fprintf(&hosts, "location / { proxy_pass http://%s; } }\n", c.name)
	}
	return fmt.Sprintf(`daemon off;
pid {dir}/pid;
worker_rlimit_nofile 16384;
events { worker_connections 8192; }
http {
	access_log off;
	keepalive_requests 100000;
	client_body_temp_path {dir}/body;
	proxy_temp_path {dir}/proxy;
	fastcgi_temp_path {dir}/fastcgi;
	uwsgi_temp_path {dir}/uwsgi;
	scgi_temp_path {dir}/scgi;
	proxy_cache_path {dir}/cache keys_zone=all:8m;
	proxy_cache all;
	proxy_cache_key $host$request_uri;
	proxy_http_version 1.1;
	proxy_set_header Connection "";
	proxy_connect_timeout 5s;
	proxy_next_upstream error timeout http_502 http_503 http_504;
	server { listen 127.0.0.1:{port} default_server; location / { proxy_pass http://{origin}; } }
%s}
`, &hosts)
}

// haproxyFailoverConfig has TCP checks where edge has none, because HAProxy needs checks to use a standby.
func haproxyFailoverConfig(cells []*failoverCell) string {
	var backends strings.Builder
	for _, c := range cells {
		fmt.Fprintf(&backends, `backend %s
	balance roundrobin
	http-request disable-l7-retry if METH_POST
	http-request cache-use all
	http-response cache-store all
`, c.name)
		if c.setup.checked {
			fmt.Fprintf(&backends, "\toption httpchk GET %s\n", healthPath)
		}
		if !c.isBasic() {
			backends.WriteString("\ttimeout server 60s\n")
		}
		if c.variant.http2 {
			backends.WriteString("\tdefault-server proto h2\n")
		}
		backends.WriteString(c.eachEndpoint("\tserver %[1]s %[1]s check%[2]s\n", " backup"))
	}
	return `global
	nbthread 1
	maxconn 4000
defaults
	mode http
	timeout connect 5s
	timeout server 10s
	timeout client 90s
	retries 3
	option redispatch 1
	retry-on all-retryable-errors
cache all
	total-max-size 16
frontend web
	bind 127.0.0.1:{port}
	use_backend %[req.hdr(host),field(1,.)]
	default_backend probe
backend probe
	server origin {origin}
` + backends.String()
}
