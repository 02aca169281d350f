package main

// proxies.go starts the other proxies that edge is compared with. Like nginx, each has one worker and
// writes an access log.

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

var versionNumber = regexp.MustCompile(`\d+\.\d+\.\d+`)

// findProgram returns the path of an installed program, and records its version for the results.
func (s *suite) findProgram(name, versionFlag string) (program string, err error) {
	if program, err = exec.LookPath(name); err != nil {
		if program, err = exec.LookPath("/usr/sbin/" + name); err != nil {
			return "", fmt.Errorf("%s is %w (tools/setup.sh bench installs it): %w", name, errUnavailable, err)
		}
	}
	out, _ := exec.Command(program, versionFlag).CombinedOutput() // wrk exits with an error after printing its version
	name = filepath.Base(name)
	s.versions[name] = name + " " + versionNumber.FindString(string(out))
	return program, nil
}

// probePath is requested until a server responds.
const probePath = "/video/1kB.bin"

// startProxy writes a program's configuration files into a new directory and starts it. {dir}, {port},
// {tls} (a second port) and {origin} are replaced in files and arguments.
func (s *suite) startProxy(ctx context.Context, name, program string, files map[string]string, args ...string) (*server, error) {
	dir, err := os.MkdirTemp(s.dir, "proxy-")
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(dir, 0o755); err != nil { // h2o drops its privileges
		return nil, err
	}
	addrs, err := freeAddresses(2)
	if err != nil {
		return nil, err
	}
	_, port, _ := net.SplitHostPort(addrs[0])
	_, tlsPort, _ := net.SplitHostPort(addrs[1])
	values := strings.NewReplacer("{dir}", dir, "{port}", port, "{tls}", tlsPort, "{origin}", strings.TrimPrefix(s.originURL, "http://"))
	for file, text := range files {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(values.Replace(text)), 0o644); err != nil {
			return nil, err
		}
	}
	for i := range args {
		args[i] = values.Replace(args[i])
	}
	p, err := s.run(ctx, name, httpProbe("http://"+addrs[0]+probePath), program, args...)
	return &server{process: p, name: name, plainAddr: addrs[0], tlsAddr: addrs[1]}, err
}

func (s *suite) startHTTPHAProxy(ctx context.Context) (*server, error) {
	program, err := s.findProgram("haproxy", "-v")
	if err != nil {
		return nil, err
	}
	return s.startProxy(ctx, "HAProxy", program, map[string]string{"haproxy.cfg": `global
	nbthread 1
	maxconn 1000
	log stdout format raw local0
listen bench
	bind 127.0.0.1:{port}
	mode http
	log global
	option httplog clf
	option forwardfor
	timeout connect 10s
	timeout client 60s
	timeout server 60s
	http-reuse always
	server origin {origin}
`}, "-db", "-f", "{dir}/haproxy.cfg")
}

func (s *suite) startTrafficServer(ctx context.Context) (*server, error) {
	return s.runTrafficServer(ctx, trafficServerFiles)
}

func (s *suite) runTrafficServer(ctx context.Context, files map[string]string) (*server, error) {
	program, err := s.findProgram("traffic_server", "-V")
	if err != nil {
		return nil, err
	}
	return s.startProxy(ctx, "Traffic Server", program, files, "--run-root={dir}/runroot.yaml")
}

// trafficServerFiles are the configuration files for Traffic Server 9.
var trafficServerFiles = map[string]string{
	"runroot.yaml": `prefix: {dir}
exec_prefix: /usr
bindir: /usr/bin
sbindir: /usr/sbin
includedir: /usr/include
libdir: /usr/lib/trafficserver
libexecdir: /usr/lib/trafficserver/modules
sysconfdir: {dir}
datadir: {dir}
localstatedir: {dir}
runtimedir: {dir}
logdir: {dir}
cachedir: {dir}
`,
	"records.config": `CONFIG proxy.config.http.server_ports STRING {port}:ip-in=127.0.0.1
CONFIG proxy.config.admin.user_id STRING #-1
CONFIG proxy.config.crash_log_helper STRING NULL
CONFIG proxy.config.exec_thread.autoconfig INT 0
CONFIG proxy.config.exec_thread.limit INT 1
CONFIG proxy.config.http.wait_for_cache INT 2
CONFIG proxy.config.cache.min_average_object_size INT 2000
CONFIG proxy.config.dns.nameservers STRING 127.0.0.1:{port}
CONFIG proxy.config.dns.resolv_conf STRING NULL
`,
	"remap.config":   "map / http://{origin}/\n",
	"storage.config": "{dir} 1G\n",
	"ip_allow.yaml":  "ip_allow: [{apply: in, ip_addrs: 127.0.0.1, action: allow, methods: ALL}]\n",
	"logging.yaml": `logging:
  formats: [{name: common, format: '%<chi> - - [%<cqtn>] "%<cqhm> %<cqu> %<cqpv>" %<pssc> %<pscl>'}]
  logs: [{filename: access, format: common, mode: ascii}]
`,
}
