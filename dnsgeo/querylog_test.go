package dnsgeo

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu  sync.Mutex
	out bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out.Write(b)
}

func (l *logBuffer) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Split(strings.TrimSpace(l.out.String()), "\n")
}

// newLoggingResponder returns a responder with the given query log interval, its fast path and its log
// output.
func newLoggingResponder(t *testing.T, every int) (*Responder, *fastPath, *logBuffer) {
	t.Helper()
	nodes := threeSites()
	cfg := fullConfig()
	cfg.Zones[0].Dynamic = []Dynamic{{Name: "geo"}}
	cfg.Places.Map = writeTempFile(t, "203.0.113.0/24 fra\n2001:db8::/32 nrt\n")
	cfg.QueryLog.Every = every
	cfg.ResponseLimits.Off = true
	r := newTestResponder(t, cfg, &nodes)
	l := new(logBuffer)
	r.log = slog.New(slog.NewJSONHandler(l, nil))
	return r, newFastPath(r), l
}

// send passes a query to the fast path, and fails the test if there is no answer.
func (f *fastPath) send(t *testing.T, m *dns.Msg, from string) {
	t.Helper()
	raw, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	if out := f.respond(nil, raw, netip.AddrPortFrom(netip.MustParseAddr(from), 5353), time.Now()); len(out) == 0 {
		t.Fatalf("no answer to %v", m.Question)
	}
}

// The log samples queries from both paths. It records the client's network, but not its address.
func TestQueryLog(t *testing.T) {
	r, f, l := newLoggingResponder(t, 10)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.runQueryLog(ctx) }()
	defer func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	fastQuery := newQuery("gEo.cdn.example.", dns.TypeA)
	withSubnet(fastQuery, "203.0.113.77/32")
	for range 100 {
		f.send(t, fastQuery, "198.51.100.9")
	}
	slowQuery := newQuery("none.cdn.example.", dns.TypeMX)
	withSubnet(slowQuery, "2001:db8:1:2:3::/128")
	for range 10 {
		exchange(t, r, slowQuery, "198.51.100.9", tcp)
	}
	deadline := time.After(10 * time.Second)
	for len(l.all()) < 11 {
		select {
		case <-deadline:
			t.Fatalf("%d lines of 110 queries", len(l.all()))
		case <-time.After(time.Millisecond):
		}
	}
	all := l.all()
	if len(all) != 11 {
		t.Errorf("%d lines of 110 queries", len(all))
	}
	for i, want := range map[int]map[string]any{
		0: {"msg": "dns query", "name": "geo.cdn.example.", "type": "A", "rcode": "NOERROR", "via": "udp", "from": "198.51.100.9",
			"client": "203.0.113.0/24", "scope": 24.0, "zone": "cdn.example.", "site": "fra"},
		10: {"name": "none.cdn.example.", "type": "MX", "rcode": "NXDOMAIN", "via": "tcp", "client": "2001:db8:1::/56", "zone": "cdn.example."},
	} {
		var got map[string]any
		if err := json.Unmarshal([]byte(all[i]), &got); err != nil {
			t.Fatal(err)
		}
		for key, value := range want {
			if got[key] != value {
				t.Errorf("line %d: %s is %v, want %v:\n%s", i, key, got[key], value, all[i])
			}
		}
	}
	if whole := strings.Join(all, ""); strings.Contains(whole, "203.0.113.77") || strings.Contains(whole, "1:2:3") {
		t.Errorf("clients are told apart:\n%s", whole)
	}
}

// Nothing is queued if the log is off. If the writer falls behind, log entries are dropped, but queries
// are still answered.
func TestQueryLogOffOrFull(t *testing.T) {
	r, f, _ := newLoggingResponder(t, 0)
	for range 100 {
		f.send(t, newQuery("geo.cdn.example.", dns.TypeA), "198.51.100.9")
	}
	if n := len(r.logQueue); n != 0 {
		t.Errorf("%d lines wait though nothing is to be logged", n)
	}
	r, f, _ = newLoggingResponder(t, 1)
	for i := range logQueueSize + 50 {
		f.send(t, newQuery(fmt.Sprintf("x%d.cdn.example.", i%3), dns.TypeA), "198.51.100.9")
	}
	if n, lost := len(r.logQueue), r.stats.LogDropped.Load(); n != logQueueSize || lost != 50 {
		t.Errorf("%d lines wait, %d are lost", n, lost)
	}
}
