package e2e

// DNS answers that change with the state of a running node: fenced, overloaded, or unreachable over
// UDP.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

// mountTmpfs mounts a 1 MiB tmpfs on dir, or skips the test if it cannot.
func mountTmpfs(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("edge-test", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("SKIPPED: nothing can be mounted here: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// A reachable node that cannot write purges to its log is fenced, because it knows that it has missed
// some. All DNS servers drop it from their answers after leave.lag, until it has caught up.
func TestDNSFenced(t *testing.T) {
	full(t)
	var log string
	p := startSitesWith(t, true, func(site int, data string) {
		if site == 2 {
			log = filepath.Join(data, "purge")
			mountTmpfs(t, log)
		}
	})
	const fra, iad, nrt = "10.1.0.10", "10.2.0.10", "10.3.0.10"
	home := [3]string{fra, iad, nrt}
	p.awaitAnswers(t, "each client is sent to its site, by every responder", home)
	stop := p.keepFetching(t)
	full := filepath.Join(log, "full")
	f, err := os.Create(full)
	if err != nil {
		t.Fatal(err)
	}
	for block := make([]byte, 4096); err == nil; {
		_, err = f.Write(block)
	}
	if f.Close(); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	for i := range 64 { // enough to overflow the free space in the log's last page
		p.runEdge(t, 0, "purge", fmt.Sprintf("http://www.cdn.example/%d/%s", i, strings.Repeat("x", 1000)))
		if strings.Contains(p.runEdge(t, 0, "nodes"), "fenced") {
			break
		}
	}
	p.awaitAnswers(t, "clients of a site that stays behind are sent to the next", [3]string{fra, iad, fra})
	// The node notices the gap when it first compares logs with a peer, or later by gossip.
	reason := regexp.MustCompile(`(has purges that this node missed|this node has missed purges), and cannot write to the disk of ` +
		regexp.QuoteMeta(log) + `: .*no space left on device`)
	eventually(t, "edge status names the disk", func() bool { return reason.MatchString(p.runEdge(t, 0, "status")) })
	if err := os.Remove(full); err != nil {
		t.Fatal(err)
	}
	p.awaitAnswers(t, "they come home when it has caught up", home)
	stop()
}

// overloadRequestCount is a number of concurrent requests above 85 % of a site's limit of 40 handlers.
// It is below one client's share of 36, because that client also fetches pages.
const overloadRequestCount = 35

// firstAddresses queries a site's DNS server for 100 client subnets near fra, and returns the first
// address of each answer.
func (p *dnsSites) firstAddresses(t *testing.T, site int) (all []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	dial := func() *dns.Conn {
		c, err := p.clients[0].dial(ctx, "udp", fmt.Sprintf("10.%d.0.10:53", site+1))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return &dns.Conn{Conn: c}
	}
	conn := dial()
	for i := 0; i < 100; {
		m := new(dns.Msg)
		m.SetQuestion("www.cdn.example.", dns.TypeA)
		m.SetEdns0(1232, false)
		m.IsEdns0().Option = append(m.IsEdns0().Option, &dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: 24, Address: net.IPv4(10, 1, byte(i), 0)})
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		if err := conn.WriteMsg(m); err != nil {
			t.Fatal(err)
		}
		answer, err := conn.ReadMsg()
		if err != nil || answer.Id != m.Id || len(answer.Answer) == 0 {
			if ctx.Err() != nil {
				t.Fatalf("%v %v", answer, err)
			}
			conn = dial() // a late answer must not be mistaken for the next one
			continue
		}
		all = append(all, answer.Answer[0].(*dns.A).A.String())
		i++
	}
	return all
}

// An overloaded node sheds some of its clients to another site, and keeps the rest. All DNS servers
// choose the same clients.
func TestDNSOverloaded(t *testing.T) {
	p := startSites(t, true)
	const fra, iad, nrt = "10.1.0.10", "10.2.0.10", "10.3.0.10"
	p.awaitAnswers(t, "each client is sent to its site, by every responder", [3]string{fra, iad, nrt})
	if slices.Contains(p.firstAddresses(t, 0), iad) {
		t.Fatal("clients are passed on before there is a reason")
	}
	stop := p.keepFetching(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	transport := &http.Transport{DialContext: p.clients[0].dial}
	defer transport.CloseIdleConnections()
	ended := make(chan struct{})
	for i := range overloadRequestCount {
		go func() {
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/_origin/hang?for=50s&n=%d", fra, i), nil)
			if resp, err := transport.RoundTrip(req); err == nil {
				_, _ = io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
			}
			ended <- struct{}{}
		}()
	}
	var answers [3][]string
	eventuallyWithin(t, 2*waitTimeout, "all responders pass the same part on", func() bool {
		for site := range siteNames {
			answers[site] = p.firstAddresses(t, site)
		}
		return slices.Contains(answers[0], iad) && slices.Equal(answers[0], answers[1]) && slices.Equal(answers[1], answers[2])
	})
	kept := 0
	for _, to := range answers[0] {
		if to == fra {
			kept++
		}
	}
	if kept < 30 {
		t.Errorf("only %d of 100 networks stay", kept)
	}
	stop()
	cancel()
	for range overloadRequestCount {
		<-ended
	}
}

// A node that cannot reach its own HTTP/3 port over UDP removes h3 from the HTTPS records, and restores
// it when the port is reachable again.
func TestDNSWithoutUDP(t *testing.T) {
	requireProgram(t, "iptables")
	server := newLAN(t).addMachine(t, "10.1.0.10/8")
	dir := t.TempDir()
	file := filepath.Join(dir, "edge.yaml")
	writeFile(t, file, fmt.Sprintf(`
node: fra-1
data: %s
server: {http: ["10.1.0.10:80"], https: ["10.1.0.10:443"]}
admin: {listen: "10.1.0.10:8081", public: true}
origins: {web: {url: "http://10.1.0.10:9000"}}
hosts: [{names: ["*"], origin: web}]
cluster: {listen: "10.1.0.10:7946", secrets: [a secret of sixteen bytes and more], preset: local, site: fra, public: [10.1.0.10]}
dns:
  listen: ["10.1.0.10:53"]
  zones: [{name: cdn.example, name_servers: [ns1.cdn.example], dynamic: [{name: www}]}]
`, filepath.Join(dir, "data")))
	server.start(t, filepath.Join(binDir, "edge"), "serve", "--config", file)
	alpn := func() string {
		c, err := server.dial(t.Context(), "udp", "10.1.0.10:53")
		if err != nil {
			return err.Error()
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Second))
		m := new(dns.Msg)
		m.SetQuestion("www.cdn.example.", dns.TypeHTTPS)
		conn := &dns.Conn{Conn: c}
		if err := conn.WriteMsg(m); err != nil {
			return err.Error()
		}
		answer, err := conn.ReadMsg()
		if err != nil || len(answer.Answer) == 0 {
			return fmt.Sprint("nothing: ", err)
		}
		for _, value := range answer.Answer[0].(*dns.HTTPS).Value {
			if value.Key() == dns.SVCB_ALPN {
				return value.String()
			}
		}
		return "none"
	}
	firewall := func(action string) {
		ip(t, "netns", "exec", server.name, "iptables", action, "INPUT", "-p", "udp", "--dport", "443", "-j", "DROP")
	}
	eventually(t, "h3 is told of", func() bool { return alpn() == "h3,h2" })
	firewall("-A")
	eventually(t, "h3 is withdrawn", func() bool { return alpn() == "h2" })
	firewall("-D")
	eventually(t, "h3 is back", func() bool { return alpn() == "h3,h2" })
}

// A DNS server that has just started waits for reports from the other nodes before it answers.
// Otherwise it would briefly send all clients to itself, and resolvers would cache that.
func TestDNSWaitsForPeersAtStart(t *testing.T) {
	full(t)
	p := startSites(t, true)
	p.awaitAnswers(t, "each client is sent to its site, by every responder", [3]string{"10.1.0.10", "10.2.0.10", "10.3.0.10"})
	p.edges[0].kill()
	p.start(t, 0)
	var first []string
	eventually(t, "the responder answers again", func() (ok bool) {
		found, err := p.resolve(t, 2, 0, dns.TypeA)
		first = found
		return err == nil
	})
	// If the machine stalls for seconds, the server answers without all reports, and logs that.
	if (len(first) == 0 || first[0] != "10.3.0.10") && !strings.Contains(p.edges[0].output.String(), "some nodes have not reported") {
		t.Errorf("the first answer to a client of nrt is %v", first)
	}
}
