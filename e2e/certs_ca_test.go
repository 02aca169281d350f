package e2e

// External services for the certificate tests: a CA, and a resolver with customers' CNAME records.

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"os"
	"os/exec"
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
	longLifetime = 90 * 24 * time.Hour
	blockedName  = "blocked.example" // refused by the CA
	// The CA's key for external account binding.
	externalAccountID, externalAccountKey = "kid-1", "YSBrZXkgZm9yIHRoZSB0ZXN0cyBvZiBlZGdlLCBhbmQgbm8gc2VjcmV0"
)

// testCA is the pebble ACME server, behind a proxy in which a test can intercept requests.
type testCA struct {
	*process
	directoryURL, root, managementURL string
	client                            *http.Client
	openConns                         atomic.Int64 // open at the proxy
	acceptedConns                     atomic.Int64
	challengeType                     atomic.Value // if set, the only type that the CA offers
	middleware                        atomic.Pointer[caMiddleware]
}

type caMiddleware func(w http.ResponseWriter, r *http.Request, pebble http.Handler)

func (ca *testCA) intercept(f caMiddleware) { ca.middleware.Store(&f) }

// countInLog counts the occurrences of text in pebble's log.
func (ca *testCA) countInLog(text string) int { return strings.Count(ca.output.String(), text) }
func (ca *testCA) orderCount() int            { return ca.countInLog("Added order") }
func (ca *testCA) issuedCertCount() int       { return ca.countInLog("Issued certificate") }
func (ca *testCA) accountCount() int          { return ca.countInLog("accounts in memory") }
func (ca *testCA) replacementOrderCount() int { return ca.countInLog("is a replacement of") }

// startCA starts a CA that resolves names with resolver, and validates challenges on the ports of
// httpAddr and httpsAddr.
func startCA(t *testing.T, resolver, httpAddr, httpsAddr string, lifetime time.Duration) *testCA {
	t.Helper()
	return startPebble(t, resolver, httpAddr, httpsAddr, lifetime, false)
}

var pebbleBuild sync.Mutex

// pebbleCommand returns the arguments with which env starts a CA with these settings.
func pebbleCommand(t *testing.T, resolver string, lifetime time.Duration, settings map[string]any) []string {
	t.Helper()
	pebbleBuild.Lock()
	defer pebbleBuild.Unlock()
	program := filepath.Join(binDir, "pebble")
	if _, err := os.Stat(program); err != nil {
		build := exec.Command("go", "build", "-modfile=tools/go.mod", "-o", program, "github.com/letsencrypt/pebble/v2/cmd/pebble")
		build.Dir = ".."
		out, err := build.CombinedOutput()
		if err != nil && strings.Contains(string(out), "requires go >= ") {
			t.Skipf("SKIPPED: the test CA needs a later patch release of Go: %s", out)
		}
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	dir := t.TempDir()
	settings["certificate"], settings["privateKey"] = writeSelfSigned(t, dir)
	settings["keyAlgorithm"], settings["retryAfter"] = "ecdsa", map[string]int{"authz": 1, "order": 1}
	settings["profiles"] = map[string]any{"default": map[string]any{"description": "test", "validityPeriod": int(lifetime.Seconds())}}
	file := filepath.Join(dir, "pebble.json")
	writeFile(t, file, string(must(json.Marshal(map[string]any{"pebble": settings}))))
	return []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0", program, "-config", file, "-dnsserver", resolver, "-strict"}
}

func startPebble(t *testing.T, resolver, httpAddr, httpsAddr string, lifetime time.Duration, requireBinding bool) *testCA {
	t.Helper()
	dir, listen := t.TempDir(), freeAddress(t)
	ca := &testCA{managementURL: freeAddress(t), root: filepath.Join(dir, "proxy.pem")}
	ca.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	ca.process = start(t, "env", pebbleCommand(t, resolver, lifetime, map[string]any{
		"listenAddress": listen, "managementListenAddress": ca.managementURL, "domainBlocklist": []string{blockedName},
		"httpPort": netip.MustParseAddrPort(httpAddr).Port(), "tlsPort": netip.MustParseAddrPort(httpsAddr).Port(),
		"externalAccountBindingRequired": requireBinding, "externalAccountMACKeys": map[string]string{externalAccountID: externalAccountKey},
	})...)
	eventually(t, "the CA listens", func() bool {
		resp, err := ca.client.Get("https://" + listen + "/dir")
		return err == nil && resp.Body.Close() == nil
	})
	quiet := log.New(io.Discard, "", 0)
	pebble := oneAtATime(&httputil.ReverseProxy{Transport: ca.client.Transport, ModifyResponse: ca.filterChallenges, ErrorLog: quiet, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "https", listen
	}})
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := ca.middleware.Load(); f != nil && *f != nil {
			(*f)(w, r, pebble)
		} else {
			pebble.ServeHTTP(w, r)
		}
	}))
	proxy.EnableHTTP2, proxy.Config.ErrorLog = true, quiet
	proxy.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		ca.openConns.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1}[state])
		if state == http.StateNew {
			ca.acceptedConns.Add(1)
		}
	}
	proxy.StartTLS()
	t.Cleanup(proxy.Close)
	ca.directoryURL = proxy.URL + "/dir"
	writeFile(t, ca.root, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})))
	return ca
}

// oneAtATime passes requests to pebble in turn. Pebble can deadlock if it serves an authorization
// while it creates orders, because the two handlers take their locks in opposite order.
func oneAtATime(pebble http.Handler) http.Handler {
	var turn sync.Mutex
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		turn.Lock()
		defer turn.Unlock()
		pebble.ServeHTTP(w, r)
	})
}

func (ca *testCA) filterChallenges(resp *http.Response) error {
	only := ca.challengeType.Load()
	if only == nil || !strings.HasPrefix(resp.Request.URL.Path, "/authZ/") {
		return nil
	}
	defer resp.Body.Close()
	var authorization map[string]any
	if err := json.NewDecoder(resp.Body).Decode(&authorization); err != nil {
		return err
	}
	offered, _ := authorization["challenges"].([]any)
	authorization["challenges"] = slices.DeleteFunc(offered, func(c any) bool { return c.(map[string]any)["type"] != only })
	resp.Header.Del("Content-Length")
	resp.Body = io.NopCloser(bytes.NewReader(must(json.Marshal(authorization))))
	return nil
}

func (ca *testCA) isRevoked(serial string) bool {
	resp := must(ca.client.Get("https://" + ca.managementURL + "/cert-status-by-serial/" + serial))
	defer resp.Body.Close()
	return strings.Contains(string(must(io.ReadAll(resp.Body))), `"Revoked"`)
}

// refuseOnce responds to the next request for a path with an error.
func (ca *testCA) refuseOnce(path string, status int, kind, retryAfter string) {
	var done atomic.Bool
	ca.intercept(func(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
		if r.URL.Path != path || done.Swap(true) {
			pebble.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Retry-After", retryAfter)
		acmeProblem(w, status, kind)
	})
}

func acmeProblem(w http.ResponseWriter, status int, kind string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	io.WriteString(w, `{"type": "urn:ietf:params:acme:error:`+kind+`", "detail": "refused by the <b>test</b>"}`)
}

// startResolver starts a resolver with two kinds of CNAME into edge's DNS: NAME.customer.example points
// its traffic there, and NAME.delegated.example only its _acme-challenge record. NAME.single.example
// resolves to 127.0.0.1.
func startResolver(t *testing.T, edgeDNS string) string {
	return serveDNS(t, func(w dns.ResponseWriter, query *dns.Msg) {
		q, reply := query.Question[0], new(dns.Msg).SetReply(query)
		target, validation := q.Name, strings.HasPrefix(q.Name, "_acme-challenge.")
		if validation && strings.HasSuffix(q.Name, ".delegated.example.") {
			target += "cdn.example."
		} else if !validation && strings.HasSuffix(q.Name, ".customer.example.") {
			target = "first.cdn.example."
		}
		if target != q.Name {
			reply.Answer = []dns.RR{must(dns.NewRR(q.Name + " CNAME " + target))}
		}
		if strings.HasSuffix(target, ".single.example.") {
			if q.Qtype == dns.TypeA {
				reply.Answer = []dns.RR{must(dns.NewRR(target + " A 127.0.0.1"))}
			}
		} else if !strings.HasSuffix(target, ".cdn.example.") {
			reply.Rcode = dns.RcodeNameError
		} else if answer, err := dns.Exchange(new(dns.Msg).SetQuestion(target, q.Qtype), edgeDNS); err == nil {
			reply.Answer = append(reply.Answer, answer.Answer...)
		}
		w.WriteMsg(reply)
	})
}

// serveDNS returns the address of a new server on loopback.
func serveDNS(t *testing.T, handler dns.HandlerFunc) string {
	at := freeAddress(t)
	for _, server := range []*dns.Server{{Listener: must(net.Listen("tcp", at))}, {PacketConn: must(net.ListenPacket("udp", at))}} {
		server.Handler = handler
		go server.ActivateAndServe()
		t.Cleanup(func() { server.Shutdown() })
	}
	return at
}
