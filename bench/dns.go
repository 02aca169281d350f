package main

// dns.go measures DNS answers that depend on the client's network. It compares edge with gdnsd and with
// a straightforward miekg/dns server. dnsperf sends the queries.

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"
)

const (
	dnsName     = siteName + "."
	dnsLoadText = "dnsperf, 100 queries outstanding, each with EDNS and the client's /24. The answer is one of six addresses in three locations."
)

// dnsRows returns the rows of the DNS topic. Their connections field is the number of distinct client
// networks.
func dnsRows() []row {
	return []row{
		{name: "1,000 networks", connections: 1000},
		{name: "500,000 networks", connections: 500_000},
	}
}

// measureDNS runs the dns topic, which compares edge, miekg/dns and gdnsd.
func measureDNS(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	edge, err := s.startEdgeDNS(ctx)
	if err != nil {
		return nil, err
	}
	gdnsd, err := s.startGdnsd(ctx)
	if err != nil {
		return nil, err
	}
	plain, err := s.startPlainDNS(ctx)
	if err != nil {
		return nil, err
	}
	measured := *t
	measured.customMeasure, measured.servers, measured.rows = nil, []*server{edge, plain, gdnsd}, dnsRows()
	measured.prepare, measured.load = prepareDNS, loadDNS
	r, err := s.measure(ctx, &measured)
	if err != nil {
		return nil, err
	}
	r.Versions = map[string]string{"edge": s.versions["edge"]}
	for name, command := range map[string][]string{"gdnsd": {"/usr/sbin/gdnsd", "-h"}, "dnsperf": {"dnsperf", "-h"}} {
		out, _ := exec.Command(command[0], command[1:]...).CombinedOutput() // -h may exit with an error
		if version := dnsVersion.FindSubmatch(out); version != nil {
			r.Versions[name] = name + " " + string(version[1])
		}
	}
	return r, nil
}

var dnsVersion = regexp.MustCompile(`(?i)version (\d+\.\d+\.\d+)`)

// startEdgeDNS starts an edge that serves only DNS.
func (s *suite) startEdgeDNS(ctx context.Context) (*server, error) {
	const name = "edge-dns"
	address, err := freeAddress()
	if err != nil {
		return nil, err
	}
	config := strings.NewReplacer("{dir}", s.dir, "{name}", name, "{address}", address).Replace(edgeDNSConfig)
	for i := range 6 {
		config += fmt.Sprintf("    - {name: n%d, site: s%d, place: \"%d,%d\", addresses: [198.51.100.%d]}\n", i, i/2, 50-40*(i/2), -80+90*(i/2), i+1)
	}
	file := filepath.Join(s.dir, name+".yaml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return nil, err
	}
	p, err := s.run(ctx, name, dnsProbe(address), s.edgePath, "dns", "--config", file)
	return &server{p, "edge", "", "", address}, err
}

const edgeDNSConfig = `data: {dir}/{name}
admin: {listen: "off"}
dns:
  listen: ["{address}"]
  response_limits: {off: true}
  probe: {kind: "off"}
  zones:
    - name: bench.test
      name_servers: [ns1.bench.test]
      records: ["ns1 300 A 127.0.0.1"]
      dynamic: [{name: www, answers: 1}]
  nodes:
`

// dnsNetwork returns the address of the n-th /24 client network, counting from 20.0.0.0.
func dnsNetwork(n int) netip.Addr {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], 0x14000000+uint32(n)<<8)
	return netip.AddrFrom4(b)
}

// startGdnsd starts gdnsd with a map from network prefixes to data centres.
func (s *suite) startGdnsd(ctx context.Context) (*server, error) {
	program, err := exec.LookPath("/usr/sbin/gdnsd")
	if err != nil {
		return nil, fmt.Errorf("gdnsd is %w (tools/setup.sh bench installs it): %w", errUnavailable, err)
	}
	address, err := freeAddress()
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(s.dir, "gdnsd")
	var nets, dcs strings.Builder
	for i := range 1024 {
		fmt.Fprintf(&nets, "        %v/16 => s%d\n", netip.AddrFrom4([4]byte{byte(20 + i>>8), byte(i)}), i%3)
	}
	for i := range 3 {
		fmt.Fprintf(&dcs, "        s%d => 198.51.100.%d\n", i, i+1)
	}
	files := map[string]string{
		"config":           strings.NewReplacer("{address}", address, "{dir}", dir, "{nets}", nets.String(), "{dcs}", dcs.String(), "{threads}", strconv.Itoa(runtime.GOMAXPROCS(0))).Replace(gdnsdConfig),
		"zones/bench.test": "@ SOA ns1 hostmaster 1 7200 1800 1209600 300\n@ NS ns1\nns1 A 127.0.0.1\nwww 20 DYNA geoip!www\n",
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return nil, err
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return nil, err
		}
	}
	p, err := s.run(ctx, "gdnsd-log", dnsProbe(address), program, "-c", dir, "start")
	return &server{p, "gdnsd", "", "", address}, err
}

const gdnsdConfig = `options => {
  listen => {address}
  run_dir => {dir}/run
  state_dir => {dir}/state
  udp_threads => {threads}
  edns_client_subnet => true
}
plugins => {
  geoip => {
    maps => { m => {
      datacenters => [s0, s1, s2]
      nets => {
{nets}      }
    } }
    resources => { www => { map => m, dcmap => {
{dcs}    } } }
  }
}
`

// startPlainDNS runs servePlainDNS in a separate process.
func (s *suite) startPlainDNS(ctx context.Context) (*server, error) {
	address, err := freeAddress()
	if err != nil {
		return nil, err
	}
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p, err := s.run(ctx, "plain-dns", dnsProbe(address), program, "-reference-dns", address)
	return &server{p, "miekg/dns", "", "", address}, err
}

// servePlainDNS serves DNS until ctx is done. A hash of the client's network selects the answer.
func servePlainDNS(ctx context.Context, address string) error {
	group, ctx := errgroup.WithContext(ctx)
	for range runtime.GOMAXPROCS(0) {
		server := &dns.Server{Addr: address, Net: "udp", ReusePort: true, UDPSize: 1232, Handler: dns.HandlerFunc(handlePlainDNS)}
		group.Go(server.ListenAndServe)
		context.AfterFunc(ctx, func() { _ = server.Shutdown() })
	}
	return group.Wait()
}

func handlePlainDNS(w dns.ResponseWriter, q *dns.Msg) {
	m := new(dns.Msg).SetReply(q)
	m.Authoritative = true
	h := fnv.New32a()
	if opt := q.IsEdns0(); opt != nil {
		m.SetEdns0(1232, opt.Do())
		for _, o := range opt.Option {
			if subnet, ok := o.(*dns.EDNS0_SUBNET); ok {
				h.Write(subnet.Address)
				scoped := *subnet
				scoped.SourceScope = 24
				m.IsEdns0().Option = append(m.IsEdns0().Option, &scoped)
			}
		}
	}
	m.Answer = append(m.Answer, &dns.A{
		Hdr: dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 20},
		A:   net.IPv4(198, 51, 100, byte(1+h.Sum32()%6)),
	})
	m.Compress = true
	_ = w.WriteMsg(m)
}

// dnsProbe returns a readiness check that sends one query and expects one record.
func dnsProbe(address string) func() error {
	return func() error {
		m := new(dns.Msg)
		m.SetQuestion(dnsName, dns.TypeA)
		c := dns.Client{Timeout: time.Second}
		out, _, err := c.Exchange(m, address)
		if err == nil && len(out.Answer) != 1 {
			err = fmt.Errorf("%s", out)
		}
		return err
	}
}

// dnsQueryFile returns the path of a file with the row's queries, in the format of dnsperf -B. It
// writes the file on first use.
func (s *suite) dnsQueryFile(spec *row) (string, error) {
	path := filepath.Join(s.dir, fmt.Sprintf("queries-%d", spec.connections))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	f, err := os.Create(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	w := bufio.NewWriter(f)
	for i := range spec.connections {
		// Shuffle the networks, so that consecutive queries do not hit neighbouring table entries.
		client := dnsNetwork(i * 7919 % spec.connections)
		m := new(dns.Msg)
		m.SetQuestion(dnsName, dns.TypeA)
		m.SetEdns0(1232, false)
		m.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: 24, Address: client.AsSlice()}}
		raw, err := m.Pack()
		if err != nil {
			return "", err
		}
		_, _ = w.Write(binary.BigEndian.AppendUint16(nil, uint16(len(raw)))) // Flush reports errors
		_, _ = w.Write(raw)
	}
	return path, w.Flush()
}

func prepareDNS(ctx context.Context, s *suite, target *server, spec *row) error {
	_, err := loadDNS(ctx, s, target, spec, 500*time.Millisecond)
	return err
}

var dnsCompleted = regexp.MustCompile(`Queries completed:\s+(\d+)`)

// loadDNS sends queries over UDP with dnsperf.
func loadDNS(ctx context.Context, s *suite, target *server, spec *row, d time.Duration) (int64, error) {
	queries, err := s.dnsQueryFile(spec)
	if err != nil {
		return 0, err
	}
	host, port, _ := net.SplitHostPort(target.udpAddr)
	seconds := strconv.FormatFloat(d.Seconds(), 'f', 2, 64)
	out, err := exec.CommandContext(ctx, "dnsperf", "-s", host, "-p", port, "-B", "-d", queries, "-l", seconds, "-c", "16", "-q", "100", "-t", "2").CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("dnsperf: %w\n%s", err, out)
	}
	if !strings.Contains(string(out), "Response codes:       NOERROR") {
		return 0, fmt.Errorf("dnsperf: %s", out)
	}
	return firstNumber("dnsperf", dnsCompleted, string(out))
}
