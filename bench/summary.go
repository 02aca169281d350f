package main

// summary.go builds the summary table at the top of the page.

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// headline selects a row of a result, and the column that edge is compared with.
type headline struct{ label, topic, row, comparedColumn string }

// leadingHeadlines are the first rows of the summary.
var leadingHeadlines = []headline{
	{"page ready, 4G, HTTP/3, ms", "visits", "ready, 4G, HTTP/3", "ngtcp2"},
	{"page ready, 4G, HTTP/2, ms", "visits", "ready, 4G, HTTP/2", "nginx"},
	{"page loaded, 4G, HTTP/3, ms", "visits", "loaded, 4G, HTTP/3", "ngtcp2"},
	{"page loaded, 4G, HTTP/3, ms", "visits", "loaded, 4G, HTTP/3 beside Caddy", "Caddy"},
	{"page loaded, 4G, HTTP/2, ms", "visits", "loaded, 4G, HTTP/2", "nginx"},
	{"a visit, HTTP/3, CPU ms", "visits", "CPU, 64 visitors, HTTP/3", "ngtcp2"},
	{"a visit, HTTP/3, CPU ms", "visits", "CPU, 64 visitors, HTTP/3 beside Caddy", "Caddy"},
	{"a visit, HTTP/2, CPU ms", "visits", "CPU, 64 visitors, HTTP/2", "nginx"},
	{"whole node, CPU µs", "workload", "CPU", "nginx"},
	{"whole node, CPU µs", "workload", "CPU", "Traffic Server"},
	{"whole node, CPU µs", "workload", "CPU", "Varnish"},
	{"whole node, ten times the objects, CPU µs", "workload", "10×: CPU", "nginx"},
	{"whole node, edge over HTTP/3, CPU µs", "workload", "HTTP/3: CPU", "nginx"},
	{"whole node, p99, ms", "workload", "p99", "nginx"},
}

// headlines follow the rows of the network topic. They include the cases in which edge loses.
var headlines = []headline{
	{"failed requests while origins fail", "failover", failedTotalRow, "nginx"},
	{"failed requests while origins fail", "failover", failedTotalRow, "HAProxy"},
	{"slow requests while origins fail", "failover", slowTotalRow, "nginx"},
	{"slow requests while origins fail", "failover", slowTotalRow, "HAProxy"},
	{"1 kB hit, HTTP/2, CPU µs", "http2", "1kB", "nginx"},
	{"1 kB hit, HTTP/2, no access logs, CPU µs", "http2", noLogsRow, "h2o"},
	{"100 kB hit, HTTP/2, CPU µs", "http2", "100kB", "nginx"},
	{"1 MB hit, HTTP/2, CPU µs", "http2", "1MB", "nginx"},
	{"1 MB hit, HTTP/3, CPU µs", "http3", "1MB", "ngtcp2"},
	{"1 kB hit, no TLS, CPU µs", "http1", "1kB", "nginx"},
	{"1 MB hit, no TLS, CPU µs", "http1", "1MB", "nginx"},
	{"100 kB disk hit, CPU µs", "disk", "100kB", "nginx"},
	{"a visitor's passed request, CPU µs", "visitor", visitorPassedRow, "nginx"},
	{"a visitor's stored miss, CPU µs", "visitor", visitorStoredRow, "nginx"},
	{"1 kB stored miss, CPU µs", "miss", "1kB", "nginx"},
	{"1 kB stored miss, CPU µs", "miss", "1kB", "Traffic Server"},
	{"100 kB stored miss, CPU µs", "miss", "100kB", "nginx"},
	{"100 kB stored miss, CPU µs", "miss", "100kB", "Traffic Server"},
	{"1 kB pass-through, CPU µs", "pass", "1kB", "nginx"},
	{"new TLS connection, CPU µs", "handshakes", "full", "nginx"},
	{"p99 of hits on a busy node, µs", "latency", "busy, p99", "nginx"},
	{"p99 of hits on a busy node with purges, µs", "latency", "purging, p99", "nginx"},
	{"idle TLS connections, MB", "idle", "TLS", "nginx"},
	{"idle plain connections, MB", "idle", "without TLS", "nginx"},
	{"DNS query, CPU µs", "dns", "1,000 networks", "gdnsd"},
}

// summary returns a table of the main results. It omits results that were not measured.
func summary(all []*result) string {
	var rows [][]string
	add := func(label string, r *result, row []string, other string) {
		ours, theirs := r.cell(row, "edge"), r.cell(row, other)
		// Reuse the table's ratio, which was computed from unrounded values.
		ratio := cmp.Or(r.cell(row, "ratio to "+other), r.cell(row, "ratio"))
		value, err := strconv.ParseFloat(ratio, 64)
		if err != nil {
			return
		}
		if value > 1.1 {
			label, ratio = "**"+label+"**", "**"+ratio+"**"
		}
		rows = append(rows, []string{label, ours, other + " " + theirs, ratio})
	}
	addHeadlines := func(list []headline) {
		for _, h := range list {
			for _, r := range all {
				if i := slices.IndexFunc(r.Rows, func(row []string) bool { return strings.HasPrefix(row[0], h.row) }); r.Topic == h.topic && i >= 0 {
					add(h.label, r, r.Rows[i], h.comparedColumn)
				}
			}
		}
	}
	addHeadlines(leadingHeadlines)
	for _, r := range all {
		if r.Topic == "network" {
			for _, row := range r.Rows {
				add(row[0]+", ms", r, row, r.cell(row, "to"))
			}
		}
	}
	addHeadlines(headlines)
	return table([]string{"case", "edge", "compared with", "ratio"}, rows)
}

// cell returns the value of a row in the named column, or "".
func (r *result) cell(row []string, column string) string {
	if i := slices.Index(r.Columns, column); i >= 0 && i < len(row) {
		return row[i]
	}
	return ""
}
