package dnsgeo

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/internal/testlevel"
)

// dialFrom opens a UDP socket with the local source address a.b.c.d, so that a flood can come from many
// networks.
func dialFrom(t *testing.T, a, b, c, d byte, to string) net.Conn {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.UDPAddr{IP: net.IPv4(a, b, c, d)}}
	conn, err := dialer.DialContext(t.Context(), "udp", to)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// soakQuery returns a DNSSEC query for a random name.
func soakQuery(r *rand.Rand) []byte {
	name := fmt.Sprintf("%x.example.com.", r.Uint64())
	if r.IntN(4) == 0 {
		name = fmt.Sprintf("%x.cdn.example.com.", r.Uint64()) // matches a wildcard
	}
	raw, err := dnssecQuery(name, dns.TypeA, false).Pack()
	if err != nil {
		panic(err)
	}
	return raw
}

// corruptQuery returns a query with random bytes changed, truncated at a random length.
func corruptQuery(r *rand.Rand) []byte {
	raw := randomQuery(r)
	for range 1 + r.IntN(8) {
		raw[r.IntN(len(raw))] = byte(r.Uint32())
	}
	return raw[:r.IntN(len(raw)+1)]
}

// soakQueriesPerSecond is the rate of the flood. One in 16 of its queries is corrupted.
const soakQueriesPerSecond = 20_000

// soakNamespaceEnv is an environment variable that is set inside the test's network namespace.
const soakNamespaceEnv = "EDGE_SOAK_NAMESPACE"

// runInNetworkNamespace reruns the test in a network namespace in which all of 10.0.0.0/8 is local, and
// reports whether it did. That needs root; otherwise the caller uses 127.0.0.0/8.
func runInNetworkNamespace(t *testing.T) bool {
	t.Helper()
	if os.Getenv(soakNamespaceEnv) != "" {
		return false
	}
	script := `ip link set lo up && ip route add local 10.0.0.0/8 dev lo || exit 3; exec "$@"`
	cmd := exec.Command("unshare", "--net", "sh", "-c", script, "sh", os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), soakNamespaceEnv+"=1")
	out, err := cmd.CombinedOutput()
	if ended, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || ended.ExitCode() != 1) {
		t.Logf("no namespace, so it is done on loopback: %v %s", err, out)
		return false
	}
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
	return true
}

// TestSoakDNS floods a signed zone with random names and corrupt queries from 1,024 networks.
// Meanwhile, a resolver's queries for an existing name must be answered, and memory use must stay flat.
// The share of answers depends on the machine, so make bench reports it.
func TestSoakDNS(t *testing.T) {
	duration := testlevel.SoakTime(t)
	if runInNetworkNamespace(t) {
		return
	}
	network := byte(127)
	if os.Getenv(soakNamespaceEnv) != "" {
		network = 10
	}
	cfg, _ := signedZone(t)
	r, address := runResponder(t, cfg, twoNodes())
	var stop atomic.Bool
	var sent atomic.Uint64
	var all sync.WaitGroup
	var sources []net.Conn
	for i := range 1024 {
		sources = append(sources, dialFrom(t, network, byte(1+i/256), byte(i), 1, address))
	}
	for worker := range 2 {
		all.Go(func() {
			random := rand.New(rand.NewPCG(uint64(worker), 1))
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for began, n := time.Now(), 0; !stop.Load(); <-tick.C {
				for due := int(time.Since(began).Seconds() * soakQueriesPerSecond / 2); n < due; n++ {
					from := sources[random.IntN(len(sources))]
					if n%2 == 0 { // half of the flood comes from 16 sources
						from = sources[random.IntN(16)]
					}
					raw := soakQuery(random)
					if n%16 == 0 {
						raw = corruptQuery(random)
					}
					if _, err := from.Write(raw); err == nil {
						sent.Add(1)
					}
				}
			}
		})
	}
	all.Go(func() { // discard the responses, so that the buffers do not fill up
		buf := make([]byte, 4096)
		for i := 0; !stop.Load(); i++ {
			from := sources[i%len(sources)]
			_ = from.SetReadDeadline(time.Now().Add(time.Millisecond))
			for {
				if _, err := from.Read(buf); err != nil {
					break
				}
			}
		}
	})
	queries, answered := runLegitimateClient(t, address, duration, func() { stop.Store(true) })
	all.Wait()
	s := r.Stats()
	t.Logf("flood: %d sent, %d queries read, %d dropped by the limit, %d truncated by it, %d sent to TCP, %d signatures, %d unsent, %d lost to make room",
		sent.Load(), s.Queries.Load(), s.Limits.Dropped.Load(), s.Limits.Slipped.Load(), s.Limits.Unproven.Load(), s.Signatures.Load(), s.Unsent.Load(), s.Overrun.Load())
	t.Logf("legitimate: %d asked, %d answered", queries, answered)
	if answered == 0 {
		t.Errorf("none of %d legitimate queries was answered, want some", queries)
	}
	if s.Panics.Load() > 0 {
		t.Errorf("%d queries met a bug", s.Panics.Load())
	}
	if s.Limits.Dropped.Load() == 0 {
		t.Error("the flood was not limited")
	}
}

// runLegitimateClient queries an existing name as a resolver would: it retries after a timeout, and
// over TCP after a truncated answer.
func runLegitimateClient(t *testing.T, address string, duration time.Duration, stop func()) (queries, answered int) {
	t.Helper()
	defer stop()
	client := dns.Client{Timeout: time.Second, Dialer: &net.Dialer{Timeout: time.Second, LocalAddr: &net.UDPAddr{IP: net.IPv4(127, 99, 0, 1)}}}
	tcpClient := dns.Client{Timeout: 2 * time.Second, Net: "tcp"}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	var before, after uint64
	for began := time.Now(); time.Since(began) < duration; <-tick.C {
		queries++
		m := dnssecQuery("www.example.com.", dns.TypeA, false)
		for range 3 {
			out, _, err := client.Exchange(m, address)
			if err == nil && out.Truncated {
				out, _, err = tcpClient.Exchange(m, address)
			}
			if err == nil && len(out.Answer) > 0 {
				answered++
				break
			}
		}
		if before == 0 && time.Since(began) > duration/4 {
			before = heapInUse()
		}
	}
	after = heapInUse()
	t.Logf("heap: %d KiB after a quarter, %d KiB at the end", before>>10, after>>10)
	if after > before+16<<20 {
		t.Errorf("memory grew from %d to %d bytes", before, after)
	}
	return queries, answered
}

func heapInUse() uint64 {
	debug.FreeOSMemory()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse
}
