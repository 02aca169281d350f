package main

// ngtcp2.go starts ngtcp2's example server, an HTTP/3 stack in C that shares no code with edge.

import (
	"context"
	"net"
	"os"
	"path/filepath"

	"edgecdn/bench/link"
)

func (s *suite) findNgtcp2() (program string, err error) {
	defer delete(s.versions, "gtlsserver") // it cannot print its version
	return s.findProgram("gtlsserver", "--version")
}

// startNgtcp2On serves the origin's files on a host.
func (s *suite) startNgtcp2On(ctx context.Context, host *link.Host) error {
	program, err := s.findNgtcp2()
	if err != nil {
		return err
	}
	return s.startOn(ctx, host, "443", 3, "text/html html\ntext/css css\ntext/javascript js\nimage/png png\n", program,
		"--quiet --cc bbr --mime-types-file {dir}/config --htdocs {dir}/../www 0.0.0.0 443 {dir}/../key.pem {dir}/../cert.pem")
}

// startNgtcp2 serves a file for each body size, copied from the origin.
func (s *suite) startNgtcp2(ctx context.Context) (*server, error) {
	program, err := s.findNgtcp2()
	if err != nil {
		return nil, err
	}
	root := filepath.Join(s.dir, "ngtcp2")
	if err := os.MkdirAll(filepath.Join(root, "video"), 0o755); err != nil {
		return nil, err
	}
	for _, size := range sizes {
		content, _, err := httpGet(ctx, s.originURL+size.paths(1)[0])
		if err == nil {
			err = os.WriteFile(filepath.Join(root, "video", size.name+".bin"), content, 0o644)
		}
		if err != nil {
			return nil, err
		}
	}
	addresses, err := freeAddresses(1)
	if err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(addresses[0])
	probe := func() error { return tryHTTP3(ctx, "https://"+addresses[0]+probePath) }
	p, err := s.run(ctx, "ngtcp2", probe, program, "--quiet", "--htdocs", root, host, port, s.dir+"/key.pem", s.dir+"/cert.pem")
	return &server{process: p, name: "ngtcp2", udpAddr: addresses[0]}, err
}
