package main

// summary.go builds the summary table at the top of the page.

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// headline selects a row of a result, and the columns that edge is compared with.
type headline struct {
	label, topic, row string
	others            []string
}

// leadingHeadlines are the first rows of the summary.
var leadingHeadlines = []headline{
	{"page ready, 4G, HTTP/3", "visits", "ready, 4G, HTTP/3", []string{"ngtcp2", "Caddy"}},
	{"page ready, 4G, HTTP/2", "visits", "ready, 4G, HTTP/2", []string{"nginx"}},
	{"page loaded, 4G, HTTP/3", "visits", "loaded, 4G, HTTP/3", []string{"ngtcp2", "Caddy"}},
	{"page loaded, 4G, HTTP/2", "visits", "loaded, 4G, HTTP/2", []string{"nginx"}},
	{"shop's page with images, 4G", "shop", "loaded", []string{"nginx", "Caddy"}},
	{"a visit, HTTP/3, CPU", "visits", "CPU, 64 visitors, HTTP/3", []string{"ngtcp2", "Caddy"}},
	{"a visit, HTTP/2, CPU", "visits", "CPU, 64 visitors, HTTP/2", []string{"nginx"}},
	{"whole node, CPU", "workload", "CPU", []string{"nginx", "Traffic Server", "Varnish"}},
	{"whole node, ten times the objects, CPU", "workload", "10×: CPU", []string{"nginx"}},
	{"whole node, full disk, CPU", "workload", "full disk: CPU", []string{"nginx"}},
	{"whole node, edge over HTTP/3, CPU", "workload", "HTTP/3: CPU", []string{"nginx"}},
	{"whole node, p99", "workload", "p99", []string{"nginx"}},
	{"origin requests of a full cache, steady traffic", "offload", "zipf", []string{"nginx"}},
	{"origin requests of a full cache, news", "offload", "news", []string{"nginx"}},
	{"origin requests of a full cache, frequent deploys", "offload", "deploys", []string{"nginx"}},
}

// headlines follow the rows of the network topic. They include the cases in which edge loses.
var headlines = []headline{
	{"failed requests while origins fail", "failover", failedTotalRow, []string{"nginx", "HAProxy"}},
	{"slow requests while origins fail", "failover", slowTotalRow, []string{"nginx", "HAProxy"}},
	{"1 kB hit, HTTP/2, CPU", "http2", "1kB", []string{"nginx"}},
	{"1 kB hit, HTTP/2, no access logs, CPU", "http2", noLogsRow, []string{"h2o"}},
	{"100 kB hit, HTTP/2, CPU", "http2", "100kB", []string{"nginx"}},
	{"1 MB hit, HTTP/2, CPU", "http2", "1MB", []string{"nginx"}},
	{"1 MB hit, HTTP/3, CPU", "http3", "1MB", []string{"ngtcp2"}},
	{"1 kB hit, no TLS, CPU", "http1", "1kB", []string{"nginx"}},
	{"1 MB hit, no TLS, CPU", "http1", "1MB", []string{"nginx"}},
	{"a directory's 1 kB, no TLS, CPU", "files", smallFileRow + ", HTTP/1.1", []string{"nginx", "h2o"}},
	{"a directory's 1 kB, HTTP/2, CPU", "files", smallFileRow + ", HTTP/2", []string{"nginx", "h2o"}},
	{"a directory's 100 kB, HTTP/2, CPU", "files", "100kB, HTTP/2", []string{"nginx", "h2o"}},
	{"100 kB disk hit, CPU", "disk", "100kB", []string{"nginx"}},
	{"a visitor's passed request, CPU", "visitor", visitorPassedRow, []string{"nginx"}},
	{"a visitor's stored miss, CPU", "visitor", visitorStoredRow, []string{"nginx"}},
	{"a browser's miss of 100 kB of text, CPU", "browser", textMissRow, []string{"nginx"}},
	{"1 kB stored miss, CPU", "miss", "1kB", []string{"nginx", "Traffic Server"}},
	{"100 kB stored miss, CPU", "miss", "100kB", []string{"nginx", "Traffic Server"}},
	{"1 kB pass-through, CPU", "pass", "1kB", []string{"nginx"}},
	{"new TLS connection, CPU", "handshakes", "full", []string{"nginx"}},
	{"p99 of hits on a busy node", "latency", "busy, p99", []string{"nginx"}},
	{"p99 of hits on a busy node with purges", "latency", "purging, p99", []string{"nginx"}},
	{"idle TLS connections, memory", "idle", "TLS", []string{"nginx"}},
	{"idle plain connections, memory", "idle", "without TLS", []string{"nginx"}},
	{"DNS query, CPU", "dns", "1,000 networks", []string{"gdnsd"}},
}

// summary returns a table of the main ratios. It omits results that were not measured.
func summary(all []*result) string {
	var rows [][]string
	for _, h := range slices.Concat(leadingHeadlines, networkHeadlines(all), headlines) {
		ratios := h.ratios(all)
		if len(ratios) > 0 {
			rows = append(rows, []string{h.label, strings.Join(ratios, ", ")})
		}
	}
	return table([]string{"case", "edge's ratio to"}, rows)
}

// networkHeadlines returns a headline for each row of the network topic, which names its own comparison.
func networkHeadlines(all []*result) []headline {
	var list []headline
	for _, r := range all {
		if r.Topic != "network" {
			continue
		}
		for _, row := range r.Rows {
			list = append(list, headline{row[0], r.Topic, row[0], []string{r.cell(row, "to")}})
		}
	}
	return list
}

// ratios returns each compared program's name with edge's ratio to it, in bold if edge loses.
func (h headline) ratios(all []*result) []string {
	i := slices.IndexFunc(all, func(r *result) bool { return r.Topic == h.topic })
	if i < 0 {
		return nil
	}
	r := all[i]
	j := slices.IndexFunc(r.Rows, func(row []string) bool { return strings.HasPrefix(row[0], h.row) })
	if j < 0 {
		return nil
	}
	var ratios []string
	for _, other := range h.others {
		// Reuse the table's ratio, which was computed from unrounded values.
		ratio := cmp.Or(r.cell(r.Rows[j], "ratio to "+other), r.cell(r.Rows[j], "ratio"))
		value, err := strconv.ParseFloat(ratio, 64)
		if err != nil || r.cell(r.Rows[j], other) == "" {
			continue
		}
		text := other + " " + ratio
		if value > 1.1 {
			text = "**" + text + "**"
		}
		ratios = append(ratios, text)
	}
	return ratios
}

// cell returns the value of a row in the named column, or "".
func (r *result) cell(row []string, column string) string {
	if i := slices.Index(r.Columns, column); i >= 0 && i < len(row) {
		return row[i]
	}
	return ""
}
