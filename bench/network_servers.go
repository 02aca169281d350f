package main

// network_servers.go starts the servers of the network, visits and overload topics. Each measurement has its own
// network namespaces, so the ports can be fixed.

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"edgecdn/bench/link"
)

const (
	// The origin is nginx on the far host. It streams uploads to a sink.
	farOriginAddr          = link.FarAddress + ":8443"
	nginxOriginServerBlock = `listen 8443 ssl http2; listen 8080; root ../www; expires 1h;
location /upload { proxy_pass http://127.0.0.1:8081; proxy_request_buffering off; }`
	nginxCacheServerBlock = `listen 443 ssl http2; gzip on; gzip_types text/javascript;
location / { proxy_pass https://origin; proxy_cache cache; proxy_set_header Connection ""; }`
	networkNginxConfig = `daemon off; user root; pid pid; worker_rlimit_nofile 16384; events { worker_connections 4096; }
http { access_log off; types { text/javascript js; text/css css; text/html html; image/png png; image/jpeg jpg; } default_type application/octet-stream;
client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
ssl_certificate ../cert.pem; ssl_certificate_key ../key.pem; ssl_protocols TLSv1.3; proxy_ssl_protocols TLSv1.3;
client_max_body_size 0; proxy_http_version 1.1; proxy_cache_path cache keys_zone=cache:1m;
upstream origin { server ` + farOriginAddr + `; keepalive 64; }
server { %s } }`
	networkEdgeConfig = `data: {dir}/data
node: {site}
server: {http: [], https: [":443"], http3: {http3}, tls: {certificates: [{cert: {dir}/../cert.pem, key: {dir}/../key.pem}]}}
admin: {listen: "127.0.0.1:9090"}
origins: {web: {{origin}}}
hosts: [{names: ["*"], origin: web}]
`
	networkClusterConfig = `cluster: {listen: "{address}:7946", seeds: ["` + link.FarAddress + `:7946"], secret_file: {dir}/../secret, site: {site}, preset: wan}`
)

// writeNetworkFiles writes the origin's files. app.js is 500 kB of Go's source code;
// textBytes is its size with gzip -9.
func (s *suite) writeNetworkFiles() (textBytes int64, err error) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return 0, err
	}
	sources, _ := filepath.Glob(strings.TrimSpace(string(root)) + "/src/net/http/*.go")
	var text []byte
	for _, file := range sources {
		part, failed := os.ReadFile(file)
		text, err = append(text, part...), errors.Join(err, failed)
	}
	if len(text) < 500_000 {
		return 0, errors.Join(errors.New("the source of net/http is missing"), err)
	}
	noise := make([]byte, 100e6)
	rand.Read(noise)
	err = errors.Join(err, os.MkdirAll(s.dir+"/www", 0o755))
	for name, content := range map[string][]byte{
		"secret": []byte(rand.Text() + rand.Text()), "www/app.js": text[:500_000],
		"www/1kB": noise[:1e3], "www/20kB": noise[:20e3], "www/1MB": noise[:1e6], "www/100MB": noise,
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(s.dir, name), content, 0o600))
	}
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression) // the level is valid
	w.Write(text[:500_000])
	w.Close()
	return int64(packed.Len()), err
}

// tuneTCP applies the shipped TCP settings to the calling thread's namespace, except for
// the congestion control: edge must choose that by itself.
func tuneTCP() error {
	text, err := os.ReadFile("deploy/systemd/90-edge.conf")
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, "=")
		if name, ok := strings.CutPrefix(strings.TrimSpace(name), "net.ipv4.tcp_"); ok && !strings.Contains(name, "congestion") {
			err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/tcp_"+name, []byte(value), 0))
		}
	}
	return err
}

func (s *suite) startFarOrigin(ctx context.Context, far *link.Host) error {
	return errors.Join(s.startNginxOn(ctx, far, nginxOriginServerBlock, "8443"), far.Do(func() error {
		sink, err := net.Listen("tcp", "127.0.0.1:8081")
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { sink.Close() })
		go http.Serve(sink, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }))
		return nil
	}))
}

func (s *suite) startNginxOn(ctx context.Context, host *link.Host, server, port string) error {
	program, err := s.findProgram("nginx", "-v")
	if err != nil {
		return err
	}
	return s.startOn(ctx, host, port, 1, fmt.Sprintf(networkNginxConfig, server), program, "-e stderr -p {dir} -c {dir}/config")
}

func (s *suite) startEdgeOn(ctx context.Context, host *link.Host, site, address string, c *networkCase) error {
	config, origin := networkEdgeConfig+c.nodeConfig, `url: "http://127.0.0.1:8080"`
	if c.cacheNearVisitor {
		origin = `url: "https://` + farOriginAddr + `", insecure: true` + c.originConfig
	}
	if c.shield {
		config, origin = config+networkClusterConfig, origin+", shield: far"
	}
	config = strings.Replace(config, "origin: web}", "origin: web"+c.hostConfig+"}", 1)
	config = strings.NewReplacer("{origin}", origin, "{site}", site, "{address}", address, "{http3}", fmt.Sprint(c.http3)).Replace(config)
	return s.startOn(ctx, host, "443", 1, config, s.edgePath, "serve --config {dir}/config")
}

// startOn starts a server on host, in a new directory, and waits until it serves the smallest file over
// the given major version of HTTP.
func (s *suite) startOn(ctx context.Context, host *link.Host, port string, protocol int, config, program, args string) error {
	dir, err := os.MkdirTemp(s.dir, "network-")
	if err != nil {
		return err
	}
	expand := strings.NewReplacer("{dir}", dir).Replace
	if err := os.WriteFile(dir+"/config", []byte(expand(config)), 0o600); err != nil {
		return err
	}
	return host.Do(func() error {
		_, err := s.run(ctx, filepath.Base(dir), func() error {
			v := newVisitor(ctx, host, nil, "127.0.0.1:"+port, protocol)
			defer v.close()
			v.get("/1kB")
			return v.err
		}, program, strings.Fields(expand(args))...)
		return err
	})
}
