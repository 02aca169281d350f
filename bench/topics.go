package main

// topics.go defines the topics: the requests to send, and the servers that receive them.

import "fmt"

// distinctURLs is the number of URLs per body size. Clients request them in rotation.
const distinctURLs = 16

// size is a response body size.
type size struct {
	name  string // as in the URL
	bytes int64
}

var sizes = []size{{"1kB", 1000}, {"10kB", 10_000}, {"100kB", 100_000}, {"1MB", 1_000_000}}

func (s size) paths(n int) []string {
	paths := make([]string, n)
	for i := range paths {
		paths[i] = fmt.Sprintf("/video/%s.bin?n=%d", s.name, i)
	}
	return paths
}

// rowsBySize returns a row for each body size.
func rowsBySize(connections, streams int) []row {
	var rows []row
	for _, s := range sizes {
		rows = append(rows, row{name: s.name, paths: s.paths(distinctURLs), bodyBytes: s.bytes, connections: connections, streams: streams})
	}
	return rows
}

func allBenchmarkTopics(s *suite) []*benchmarkTopic {
	all := []*server{s.edgeNode, s.nginx, s.netHTTPServer}
	fresh := []serverStarter{s.newEdge, s.newNginx}
	size1kB, size100kB := sizes[0], sizes[2]
	return []*benchmarkTopic{
		{name: "visits", title: "A visit to a page", note: visitsNote, customMeasure: measureVisits},
		{name: "journeys", title: "Later pages, and a returning visitor", customMeasure: measureJourneys},
		{name: "shop", title: "A shop's page with images", customMeasure: measureShop},
		{name: "gallery", title: "The first visit to a gallery", customMeasure: measureGallery},
		{name: "workload", title: "A whole node's traffic", customMeasure: measureWorkload},
		{
			name: "offload", title: "What a full cache keeps from the origin", note: offloadNote,
			customMeasure: measureOffload,
		},
		{name: "cookies", title: "What visitors' cookies cost the origin", customMeasure: measureCookies},
		{name: "network", title: "Visitors on real networks", customMeasure: measureNetwork},
		{
			name: "http1", title: "Memory hits over plain HTTP/1.1", description: "wrk, 32 connections, 16 URLs of each size. " + netHTTPDescription, note: http1Note,
			servers: []*server{s.edgeNode, s.nginx, s.nginxNoPush, s.netHTTPServer}, rows: rowsBySize(32, 0), prepare: preparePlainHTTP, load: loadWrk,
		},
		{
			name: "http1-tls", title: "Memory hits over HTTP/1.1 with TLS 1.3", description: "As above.",
			servers: all, rows: rowsBySize(32, 0), prepare: prepareTLS, load: loadWrkTLS,
		},
		http2Topic(s),
		{
			name: "http3", title: "Memory hits over HTTP/3", note: http3Note,
			description: "A quic-go client, 8 connections of 10 streams. Debian's nginx has no HTTP/3, so the comparison is with quic-go's http3.Server, and with ngtcp2's example server, which serves files from one thread. Neither writes a log.",
			servers:     []*server{s.edgeNode, s.netHTTPServer}, rows: rowsBySize(8, 10), prepare: prepareHTTP3, load: loadHTTP3,
			extraServers: []serverStarter{s.startNgtcp2},
		},
		filesTopic(s), visitorTopic(s), browserTopic(s), missTopic(s), passTopic(s), passTLSTopic(s), passH2Topic(s),
		{
			name: "disk", title: "Disk hits from the page cache", note: diskNote, description: fmt.Sprintf("wrk, 32 connections, %d URLs in turn; edge has a 16 MiB memory cache.", diskURLs),
			servers: []*server{s.edgeWithDisk, s.nginx, s.nginxNoPush}, prepare: prepareDisk, load: loadWrk,
			rows: []row{
				{name: "100kB", paths: size100kB.paths(diskURLs), bodyBytes: size100kB.bytes, connections: 32},
			},
		},
		{
			name: "disk-tls", title: "Disk hits from the page cache over TLS", description: "As above, with TLS 1.3.",
			servers: []*server{s.edgeWithDisk, s.nginx}, prepare: prepareTLS, load: loadWrkTLS,
			rows: []row{{name: "100kB", paths: size100kB.paths(diskURLs), bodyBytes: size100kB.bytes, connections: 32}},
		},
		{
			name: "handshakes", title: "New TLS 1.3 connections", description: "Eight Go clients, ECDSA P-256, one 1 kB request per connection.", note: handshakeNote,
			servers: all, prepare: prepareTLS, load: loadHandshakes,
			rows: []row{
				{name: "full, X25519", paths: size1kB.paths(1), bodyBytes: 1000, connections: 8},
				{name: "resumed, X25519", paths: size1kB.paths(1), bodyBytes: 1000, connections: 8, resumeTLS: true},
				{name: "resumed, ML-KEM offered", paths: size1kB.paths(1), bodyBytes: 1000, connections: 8, resumeTLS: true, postQuantum: true},
			},
		},
		{name: "overload", title: "A rush of visitors", note: overloadNote, customMeasure: measureOverload},
		{name: "uplink", title: "A full uplink", note: uplinkNote, customMeasure: measureUplink},
		{name: "failover", title: "Origins that fail", note: failoverNote, customMeasure: measureFailover},
		{name: "latency", title: "Latency of hits", note: latencyNote, extraServers: fresh, customMeasure: measureLatency},
		{name: "large", title: "A large cache", customMeasure: measureLarge},
		{name: "idle", title: "Idle connections", customMeasure: measureIdle},
		s.layer4TCP(), s.layer4UDP(),
		{name: "dns", title: "GeoDNS over UDP", description: dnsLoadText, customMeasure: measureDNS},
	}
}

// Notes that explain the tables. They contain no measured figures, so they stay valid for later runs.
const (
	http1Note = "nginx uses sendfile, while edge copies the body from memory into the socket. " +
		"tcp_nopush is off by default in nginx and on in Debian's configuration."
	diskNote      = "Both servers use sendfile."
	handshakeNote = "If the client offers ML-KEM, as browsers do, edge uses the post-quantum X25519MLKEM768. nginx with OpenSSL before 3.5 uses the cheaper X25519."
	latencyNote   = "edge writes its misses to the device during a round, while nginx leaves them in the page cache until afterwards. " +
		"A host that limits a virtual machine's CPU time may charge it for those writes, and pause it at the limit. " +
		"The rows with half the hits leave more CPU time unused, so a gap that remains there has other causes."
	http3Note = "For large bodies nearly all of the cost is in quic-go and the kernel, which edge and Go's own share."
)

func missTopic(s *suite) *benchmarkTopic {
	return &benchmarkTopic{
		name: "miss", title: "Stored misses", description: "wrk, 32 connections, no TLS; every URL is new. All servers write to disk, and edge also keeps the responses in memory.",
		note:         "nginx creates a file for each response, so its cost depends on the file system.",
		extraServers: []serverStarter{s.newEdge, s.newNginx, s.startTrafficServer}, prepare: prepareMiss, load: loadWrk,
		rows: []row{
			{name: "1kB", paths: []string{"/_origin/respond?size=1000&header=Cache-Control:max-age%3D3600"}, connections: 32, uniqueURLs: true},
			// The default 256 MiB memory tier holds fewer than 2,700 of these, so the first warm-up
			// fills it.
			{name: "100kB, memory full", paths: []string{"/_origin/respond?size=100000&header=Cache-Control:max-age%3D3600"}, connections: 32, uniqueURLs: true},
		},
	}
}

func passRows() []row {
	return []row{
		{name: "1kB", paths: []string{"/_origin/respond?size=1000&header=Cache-Control:no-store"}, connections: 32},
		{name: "100kB", paths: []string{"/_origin/respond?size=100000&header=Cache-Control:no-store"}, connections: 32},
	}
}

func passTopic(s *suite) *benchmarkTopic {
	return &benchmarkTopic{
		name: "pass", title: "Pass-through over plain HTTP/1.1", description: "wrk, 32 connections; every response has no-store. Go's own is httputil.ReverseProxy with 64 idle connections.",
		note:    "edge and nginx buffer their logs; HAProxy does not.",
		servers: []*server{s.edgeNode, s.nginx, s.netHTTPServer}, extraServers: []serverStarter{s.startHTTPHAProxy}, prepare: prepareNothing, load: loadWrk, rows: passRows(),
	}
}

func passTLSRows() []row {
	const respond = "/_origin/respond?header=Cache-Control:no-store&size="
	return []row{
		{name: "1kB", paths: []string{respond + "1000"}, connections: 32},
		{name: "20kB", paths: []string{respond + "20000"}, connections: 32},
	}
}

func passTLSTopic(s *suite) *benchmarkTopic {
	return &benchmarkTopic{
		name:         "pass-tls",
		title:        "Pass-through to an HTTPS origin",
		description:  "As above, but with TLS 1.3 to an origin that offers both HTTP versions.",
		extraServers: []serverStarter{s.newEdgeWithTLSOrigin, s.newNginxWithTLSOrigin},
		rows:         passTLSRows(),
		prepare:      prepareNothing,
		load:         loadWrk,
	}
}

func passH2Topic(s *suite) *benchmarkTopic {
	return &benchmarkTopic{
		name: "pass-h2", title: "Pass-through to an HTTP/2 origin", description: "As above, but with `protocol: h2`.",
		servers: []*server{s.edgeWithH2Origin, s.netHTTPWithH2Origin}, prepare: prepareNothing, load: loadWrk, rows: passRows(),
	}
}

const (
	netHTTPDescription = "Go's own is net/http with the bodies in memory."
	// diskURLs is the number of 100 kB objects in the disk topics. Together they far exceed
	// edgeWithDisk's memory tier.
	diskURLs = 1500
)
