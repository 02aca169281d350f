package main

// layer4.go compares edge's TCP and UDP proxy with nginx's stream module and HAProxy. The endpoint runs
// in this process.

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// layer4Case describes a row of a layer 4 topic. Each client calls exchange repeatedly. It returns the
// number of requests completed, in the unit that the row's name gives.
type layer4Case struct {
	name      string
	clients   int
	newSocket bool // open a new socket for each exchange
	exchange  func(c net.Conn, buffer []byte) (int, error)
}

// layer4Proxy describes a proxy to measure. On its command line, flags precede the configuration file.
type layer4Proxy struct{ name, program, flags, config string }

func (s *suite) layer4TCP() *benchmarkTopic {
	return &benchmarkTopic{
		name: "layer4-tcp", title: "TCP streams", description: "Each row names what counts as a request. All proxies use all cores and log no sessions.",
		customMeasure: measureLayer4("tcp", append(s.layer4Proxies(),
			layer4Proxy{"HAProxy", "haproxy", "-db -f", layer4HAProxyConfig},
			layer4Proxy{"HAProxy with splice", "haproxy", "-db -f", layer4HAProxyConfig + "  option splice-request\n  option splice-response\n"}),
			layer4Case{"1 MB to the client", 4, false, exchangeTCP(8, 16e6, 16)},
			layer4Case{"1 MB from the client", 4, false, exchangeTCP(16e6, 8, 16)},
			layer4Case{"100 bytes each way", 32, false, exchangeTCP(100, 100, 1)},
			layer4Case{"a new connection", 32, true, exchangeTCP(9, 9, 1)}),
	}
}

func (s *suite) layer4UDP() *benchmarkTopic {
	return &benchmarkTopic{
		name: "layer4-udp", title: "UDP streams", description: "A request is a datagram and its echo. Both proxies use all cores and log no sessions. HAProxy does not forward UDP.",
		note: "Datagrams have 100 bytes, or 1200 in bursts. With a new port for each, as in DNS, the reply ends the session. " +
			"Single datagrams gain least, because GSO has nothing to combine.",
		customMeasure: measureLayer4("udp", s.layer4Proxies(),
			layer4Case{"64 clients, 1 at a time", 64, false, exchangeUDP(100, 1)},
			layer4Case{"64 clients, 8 at a time", 64, false, exchangeUDP(100, 8)},
			layer4Case{"8 clients, bursts of 32", 8, false, exchangeUDP(1200, 32)},
			layer4Case{"a new port for each", 64, true, exchangeUDP(100, 1)}),
	}
}

func (s *suite) layer4Proxies() []layer4Proxy {
	return []layer4Proxy{{"edge", s.edgePath, "serve --config", layer4EdgeConfig}, {"nginx", "nginx", "-e stderr -c", layer4NginxConfig}}
}

const (
	layer4EdgeConfig = `data: {file}.data
admin: {listen: "off"}
streams:
  echo: {listen: ["{front}"], udp: ["{front}"], endpoints: [{address: "{back}"}], limits: ` + layer4Limits + `}
  once: {udp: ["{once}"], answers: 1, endpoints: [{address: "{back}"}], limits: ` + layer4Limits + "}\n"
	layer4Limits      = "{sessions_per_address: 10000, sessions_per_prefix: 10000, session_rate_per_prefix: 10000000, answer_rate_per_prefix: 10000000}"
	layer4NginxConfig = `load_module /usr/lib/nginx/modules/ngx_stream_module.so;
daemon off; pid {file}.pid; worker_processes auto; worker_rlimit_nofile 16384;
events { worker_connections 16384; }
stream {
  server { listen {front}; listen {front} udp reuseport rcvbuf=4m; proxy_pass {back}; proxy_timeout 1m; }
  server { listen {once} udp reuseport rcvbuf=4m; proxy_pass {back}; proxy_responses 1; }
}
`
	layer4HAProxyConfig = `global
  maxconn 1000
listen echo
  bind {front}
  server back {back}
  timeout connect 5s
  timeout client 10m
  timeout server 10m
`
)

func measureLayer4(network string, proxies []layer4Proxy, cases ...layer4Case) func(context.Context, *suite, *benchmarkTopic) (*result, error) {
	return func(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		back, err := startLayer4Endpoint(ctx)
		if err != nil {
			return nil, err
		}
		measured := benchmarkTopic{name: t.name, title: t.title, description: t.description, note: t.note}
		for _, proxy := range proxies {
			srv, err := s.startLayer4Proxy(ctx, proxy, network, back)
			if err != nil {
				return nil, err
			}
			measured.servers = append(measured.servers, srv)
		}
		for _, c := range cases {
			measured.rows = append(measured.rows, row{name: c.name})
		}
		measured.prepare = func(context.Context, *suite, *server, *row) error { return nil }
		measured.load = func(ctx context.Context, _ *suite, target *server, r *row, d time.Duration) (int64, error) {
			c := cases[slices.IndexFunc(cases, func(c layer4Case) bool { return c.name == r.name })]
			if c.newSocket && network == "udp" {
				return c.load(ctx, network, target.udpAddr, d)
			}
			return c.load(ctx, network, target.plainAddr, d)
		}
		return s.measure(ctx, &measured)
	}
}

// startLayer4Proxy starts a proxy in front of back. It listens for TCP at plainAddr. If it supports
// UDP, it does so at plainAddr and at udpAddr, where a session ends after one reply.
func (s *suite) startLayer4Proxy(ctx context.Context, proxy layer4Proxy, network, back string) (*server, error) {
	addrs, err := freeAddresses(2)
	if err != nil {
		return nil, err
	}
	if proxy.program != s.edgePath {
		if proxy.program, err = s.findProgram(proxy.program, "-v"); err != nil {
			return nil, err
		}
	}
	name := proxy.name + "-" + network
	file := filepath.Join(s.dir, name+".conf")
	config := strings.NewReplacer("{file}", file, "{front}", addrs[0], "{once}", addrs[1], "{back}", back).Replace(proxy.config)
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return nil, err
	}
	probe := layer4Case{newSocket: true, exchange: exchangeTCP(8, 8, 1)}
	p, err := s.run(ctx, name, func() error {
		_, err := probe.session(ctx, "tcp", addrs[0], make([]byte, 8))
		return err
	}, proxy.program, append(strings.Fields(proxy.flags), file)...)
	return &server{process: p, name: proxy.name, plainAddr: addrs[0], udpAddr: addrs[1]}, err
}
