package e2e

// This file simulates the internet for the go-live tutorials, on one machine of an isolated network:
// the reader's DNS provider with a resolver, the reader's existing web server, a CA and visitors.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
)

const (
	oldServerIP     = "203.0.113.80"
	oldServerRecord = "www.example.com. 60 IN A " + oldServerIP
	liveResolver    = ansibleOrigin + ":53"
	liveCA          = "https://ca.example.com:8443/dir"
	caDelay         = 5 * time.Second // for each validation
	caFailuresMax   = 5
)

type fakeInternet struct {
	*machine
	t         *testing.T
	rootsPEM  string // in PEM
	pebble    *process
	oldServer *http.Server

	mu   sync.Mutex
	zone []dns.RR // records of example.com
}

func newFakeInternet(t *testing.T) *fakeInternet {
	t.Helper()
	for _, program := range []string{"openssl", "curl", "dig"} {
		requireProgram(t, program)
	}
	in := &fakeInternet{t: t, machine: newLAN(t).addMachine(t, ansibleOrigin+"/8")}
	addPublicAddress(t, in.machine, oldServerIP)
	in.setRecords(oldServerRecord + "\norigin.example.com. 60 IN A " + oldServerIP + "\nca.example.com. 60 IN A " + oldServerIP)
	in.inNamespace(t, func() {
		for _, server := range []*dns.Server{{Listener: must(net.Listen("tcp", liveResolver))}, {PacketConn: must(net.ListenPacket("udp", liveResolver))}} {
			server.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) { w.WriteMsg(in.resolve(query)) })
			go server.ActivateAndServe()
			t.Cleanup(func() { server.Shutdown() })
		}
	})
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	mustRun(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", "/CN=test",
		"-addext", "subjectAltName=DNS:origin.example.com,DNS:www.example.com,DNS:ca.example.com", "-keyout", key, "-out", cert)
	serve := func(port string, handler http.HandlerFunc) *http.Server {
		server := &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)}
		in.inNamespace(t, func() { go server.ServeTLS(must(net.Listen("tcp", oldServerIP+port)), cert, key) })
		t.Cleanup(func() { server.Close() })
		return server
	}
	in.oldServer = serve(":443", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		if r.URL.Path == "/brief" {
			w.Header().Set("Cache-Control", "max-age=2, stale-while-revalidate=0")
		}
		io.WriteString(w, "right")
	})
	ca, root := in.startCA()
	serve(":8443", ca)
	in.rootsPEM = readText(t, cert) + root
	return in
}

// addPublicAddress gives a machine a public address, and a route to the other machines on its switch.
func addPublicAddress(t *testing.T, m *machine, public string) {
	m.addAddress(t, public+"/32")
	ip(t, "-n", m.name, "route", "add", "default", "dev", "eth0", "src", public)
}

// addServer gives a server a public address, and makes it use the simulated resolver and trust the test
// certificates.
func (in *fakeInternet) addServer(b *bootedMachine, public string) {
	addPublicAddress(in.t, b.machine, public)
	m := &manual{machine: b}
	m.run(in.t, "/", "rm -f /etc/resolv.conf; echo nameserver "+ansibleOrigin+" >/etc/resolv.conf")
	m.writeFile(in.t, "/etc/ssl/certs/ca-certificates.crt", in.rootsPEM)
}

// startCA starts pebble. It returns a handler that adds the delays and rate limit of a public CA, and
// pebble's root certificate.
func (in *fakeInternet) startCA() (http.HandlerFunc, string) {
	const listen, management = "127.0.0.1:14000", "127.0.0.1:15000"
	in.pebble = in.start(in.t, "env", pebbleCommand(in.t, liveResolver, longLifetime, map[string]any{
		"listenAddress": listen, "managementListenAddress": management, "httpPort": 80, "tlsPort": 443,
	})...)
	client := &http.Client{Transport: &http.Transport{DialContext: in.dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	var root string
	for _, url := range []string{listen + "/dir", management + "/roots/0"} {
		eventually(in.t, "the CA serves "+url, func() bool {
			resp, err := client.Get("https://" + url)
			if err == nil {
				defer resp.Body.Close()
				root = string(must(io.ReadAll(resp.Body)))
			}
			return err == nil
		})
	}
	pebble := oneAtATime(&httputil.ReverseProxy{Transport: client.Transport, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "https", listen
	}})
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/order-plz" && in.failedValidations() >= caFailuresMax {
			acmeProblem(w, http.StatusTooManyRequests, "rateLimited")
			return
		}
		if strings.HasPrefix(r.URL.Path, "/chalZ/") {
			<-time.After(caDelay)
		}
		pebble.ServeHTTP(w, r)
	}, root
}

func (in *fakeInternet) failedValidations() int {
	return strings.Count(in.pebble.output.String(), "set INVALID by completed challenge")
}

// setRecords adds records in zone file syntax, and removes all existing records with the same names.
func (in *fakeInternet) setRecords(text string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	var added []dns.RR
	for line := range strings.Lines(text) {
		rr := must(dns.NewRR(line))
		in.zone = slices.DeleteFunc(in.zone, func(old dns.RR) bool { return old.Header().Name == rr.Header().Name })
		added = append(added, rr)
	}
	in.zone = append(in.zone, added...)
}

func (in *fakeInternet) records(match func(*dns.RR_Header) bool) []dns.RR {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(in.zone), func(rr dns.RR) bool { return !match(rr.Header()) })
}

// resolve follows a CNAME and a delegation. It caches nothing.
func (in *fakeInternet) resolve(query *dns.Msg) *dns.Msg {
	q, reply := query.Question[0], new(dns.Msg).SetReply(query)
	reply.RecursionAvailable = true
	reply.Answer = in.records(func(h *dns.RR_Header) bool {
		return h.Name == q.Name && (h.Rrtype == q.Qtype || h.Rrtype == dns.TypeCNAME)
	})
	if len(reply.Answer) > 0 && reply.Answer[0].Header().Rrtype != q.Qtype {
		q.Name = reply.Answer[0].(*dns.CNAME).Target
	}
	servers := in.records(func(h *dns.RR_Header) bool { return h.Rrtype == dns.TypeNS && dns.IsSubDomain(h.Name, q.Name) })
	// Every name server is queried, so that a wrong answer from any of them is found.
	var answer []dns.RR
	for _, server := range servers {
		for _, glue := range in.records(func(h *dns.RR_Header) bool { return h.Name == server.(*dns.NS).Ns }) {
			forwarded := query.Copy()
			forwarded.Question[0] = q
			if got, err := in.query(forwarded, glue.(*dns.A).A.String()); err == nil && got.Rcode == dns.RcodeSuccess {
				answer = got.Answer
			}
		}
	}
	reply.Answer = append(reply.Answer, answer...)
	return reply
}

// query sends a DNS query to server. It fails the test if the answer contains a non-public address.
func (in *fakeInternet) query(query *dns.Msg, server string) (*dns.Msg, error) {
	conn, err := in.dial(context.Background(), "udp", server+":53")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reply, _, err := new(dns.Client).ExchangeWithConn(query, &dns.Conn{Conn: conn})
	if err != nil {
		return nil, err
	}
	for _, rr := range reply.Answer {
		if a, ok := rr.(*dns.A); ok && (a.A.IsPrivate() || !a.A.IsGlobalUnicast()) {
			in.t.Errorf("%s answers %v", server, rr)
		}
	}
	return reply, nil
}

// startVisitors requests pages of https://www.example.com/ until the test ends, each with a new DNS
// lookup and TLS handshake. No request may fail. It returns counters of the responses from the old
// server and from edge.
func (in *fakeInternet) startVisitors(t *testing.T) (fromOld, fromEdge *atomic.Int64) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(in.rootsPEM))
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		for _, rr := range in.resolve(new(dns.Msg).SetQuestion("www.example.com.", dns.TypeA)).Answer {
			if a, ok := rr.(*dns.A); ok {
				return in.dial(ctx, network, a.A.String()+":443")
			}
		}
		return nil, errors.New("www.example.com has no address")
	}
	client := &http.Client{Timeout: waitTimeout, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	fromOld, fromEdge = new(atomic.Int64), new(atomic.Int64)
	var visiting sync.WaitGroup
	t.Cleanup(visiting.Wait)
	visiting.Go(func() {
		for i := 0; t.Context().Err() == nil; i++ {
			resp, err := client.Get(fmt.Sprintf("https://www.example.com/page-%d", i%20))
			if err != nil {
				t.Errorf("a visitor gets %v", err)
				return
			}
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || resp.StatusCode != http.StatusOK || string(body) != "right" {
				t.Errorf("a visitor gets %s %q, error %v", resp.Status, body, err)
				return
			}
			map[bool]*atomic.Int64{true: fromOld, false: fromEdge}[resp.Header.Get("Cache-Status") == ""].Add(1)
			<-time.After(100 * time.Millisecond)
		}
	})
	return fromOld, fromEdge
}
