package main

// caddy.go starts Caddy, which many would choose for HTTP/3 instead of edge. Both use quic-go.

import (
	"context"

	"edgecdn/bench/link"
)

const (
	// caddyProgram is where tools/setup.sh installs Caddy. Debian's is years older.
	caddyProgram = "bin/caddy/bin/caddy"

	caddyfile = `{
	admin off
	auto_https off
}
:443 {
	tls {dir}/../cert.pem {dir}/../key.pem
	log {
		output file {dir}/access.log
	}
	root * {dir}/../www
	header Cache-Control max-age=3600
	file_server
}
`
)

// startCaddyOn serves the origin's files on a host.
func (s *suite) startCaddyOn(ctx context.Context, host *link.Host) error {
	program, err := s.findProgram(caddyProgram, "version")
	if err != nil {
		return err
	}
	return s.startOn(ctx, host, "443", 3, caddyfile, "env",
		"XDG_DATA_HOME={dir} XDG_CONFIG_HOME={dir} "+program+" run --adapter caddyfile --config {dir}/config")
}
