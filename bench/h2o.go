package main

// h2o.go measures hits over HTTP/2 and compares them with h2o, which serves the same bodies from files.

import (
	"context"
	"maps"
)

const noLogsRow = "1kB, no access logs"

func http2Topic(s *suite) *benchmarkTopic {
	return &benchmarkTopic{
		name: "http2", title: "Memory hits over HTTP/2",
		description: "h2load, 16 connections of 20 streams. h2o serves files. It does not buffer its access log, so the last row compares edge and h2o with no access log on either side.",
		servers:     []*server{s.edgeNode, s.nginx, s.netHTTPServer}, rows: rowsBySize(16, 20), prepare: prepareHTTP2, load: loadHTTP2, customMeasure: measureHTTP2,
		extraServers: []serverStarter{func(ctx context.Context) (*server, error) { return s.startH2O(ctx, "access-log: {dir}/access.log\n") }},
	}
}

// measureHTTP2 measures the topic's rows. If h2o is installed, it adds a row for edge and h2o without
// access logs.
func measureHTTP2(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	measured := *t
	measured.customMeasure = nil
	r, err := s.measure(ctx, &measured)
	if err != nil || t.servers[len(t.servers)-1].name != "h2o" {
		return r, err
	}
	edge, err := s.startEdgeNode(ctx, "edge-no-log", "{url: "+s.originURL+"}", "off", "")
	if err != nil {
		return nil, err
	}
	h2o, err := s.startH2O(ctx, "")
	if err != nil {
		return nil, err
	}
	measured.servers, measured.rows = []*server{edge, h2o}, []row{t.rows[0]}
	measured.rows[0].name = noLogsRow
	pair, err := s.measure(ctx, &measured)
	if err != nil {
		return nil, err
	}
	var line []string
	for _, column := range r.Columns {
		line = append(line, pair.cell(pair.Rows[0], column))
	}
	r.Rows = append(r.Rows, line)
	maps.Copy(r.Samples, pair.Samples)
	return r, nil
}

// startH2O starts h2o with a file for each body size, copied from the origin. extraConfig is appended
// to its configuration.
func (s *suite) startH2O(ctx context.Context, extraConfig string) (*server, error) {
	program, err := s.findProgram("h2o", "--version")
	if err != nil {
		return nil, err
	}
	files := map[string]string{"h2o.conf": h2oConfig + extraConfig}
	for _, size := range sizes {
		content, _, err := httpGet(ctx, s.originURL+size.paths(1)[0])
		if err != nil {
			return nil, err
		}
		files[size.name+".bin"] = string(content)
	}
	return s.startProxy(ctx, "h2o", program, files, "-c", "{dir}/h2o.conf")
}

const h2oConfig = `num-threads: 1
listen: {host: 127.0.0.1, port: {port}}
listen:
  host: 127.0.0.1
  port: {tls}
  ssl: {certificate-file: {dir}/../cert.pem, key-file: {dir}/../key.pem, ocsp-update-interval: 0}
hosts:
  default:
    paths:
      /video: {file.dir: {dir}}
`
