package e2e

// A rush on more cores than the machine has. edge is rebuilt with a patched standard library, whose monotonic clock
// runs slowly, so that real CPU time hardly counts. Instead, each write to a socket holds its processor for a while,
// asleep. The source of edge, Go's scheduler and the poller are unchanged. The test needs a quiet machine.

import (
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
)

const (
	virtualCores = 8
	// slowdown is the real time of a virtual second. All other times here are virtual.
	slowdown = 5
	// A visit takes 15 ms of a core, like the one over HTTP/2 in docs/performance.md: 3 writes to set up the
	// connection, and one for each piece of the page.
	virtualWriteCost  = 350 * time.Microsecond
	virtualPieces     = 40
	virtualPieceBytes = 1000
	virtualCapacity   = virtualCores * float64(time.Second) / float64((3+virtualPieces)*virtualWriteCost) // visits/s

	virtualRoundTrip = 25 * time.Millisecond
	virtualPatience  = 5 * time.Second
)

// virtualSyscalls makes writes costly, and has the kernel's times agree with that and with the slow clock.
const virtualSyscalls = `
	if trap == SYS_SENDTO {
		virtualWrites.Add(1)
		left := Timespec{Nsec: writeCost * slowdown}
		for errno = uintptr(EINTR); errno == uintptr(EINTR); {
			_, _, errno = linux.Syscall6(SYS_NANOSLEEP, uintptr(unsafe.Pointer(&left)), uintptr(unsafe.Pointer(&left)), 0, 0, 0, 0)
		}
	}
	r1, r2, errno = linux.Syscall6(trap, a1, a2, a3, a4, a5, a6)
	if trap == SYS_GETSOCKOPT && a2 == IPPROTO_TCP && a3 == TCP_INFO && errno == 0 {
		(*TCPInfo)(unsafe.Pointer(a4)).Last_data_recv /= slowdown
	}
	if trap == SYS_GETRUSAGE && errno == 0 {
		used := virtualWrites.Load() * writeCost / 1000
		*(*Rusage)(unsafe.Pointer(a2)) = Rusage{Utime: Timeval{Sec: used / 1e6, Usec: used % 1e6}}
	}
`

func buildWithVirtualCores(t *testing.T) string {
	const now = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	declarations := fmt.Sprintf("const slowdown, writeCost = %d, %d\nvar virtualWrites atomic.Int64\n",
		slowdown, virtualWriteCost)
	return buildPatched(t, []patch{
		{"runtime/time_nofake.go", "return nanotime1()", fmt.Sprint("return nanotime1() / ", slowdown)},
		{"time/time.go", now, now + "\tmono = runtimeNano()\n"},
		{"syscall/syscall_linux.go", "\t\"unsafe\"\n)\n", "\t\"sync/atomic\"\n\t\"unsafe\"\n)\n" + declarations},
		{"syscall/syscall_linux.go", "\tr1, r2, errno = linux.Syscall6(trap, a1, a2, a3, a4, a5, a6)\n", virtualSyscalls},
	})
}

// Only a member of a cluster measures its load for DNS.
const virtualConfig = `node: large
data: "{data}"
server: {http: ["{http}"], https: ["{https}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
cluster: {listen: %q, secrets: ["the secret of all nodes"]}
store: {disk: []}
origins: {o: {url: %q}}
hosts: [{names: ["*"], origin: o}]
`

func startOnVirtualCores(t *testing.T, program string) *clusterNode {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Content-Type", "image/png")
		w.Write(make([]byte, virtualPieces*virtualPieceBytes))
	}))
	t.Cleanup(origin.Close)
	n := newNode(t)
	file := filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, n.expandPlaceholders(fmt.Sprintf(virtualConfig, freeAddress(t), origin.URL)))
	n.program = program
	n.args = []string{"serve", "--config", file}
	t.Setenv("GOMAXPROCS", fmt.Sprint(virtualCores))
	n.start(t)
	eventually(t, "the page is cached", func() bool {
		_ = visitSlowly(n, net.IPv4(127, 0, 0, 1), time.Now().Add(waitTimeout)) // only the hit matters
		return metricSum(t, n, "edge_requests_total", `outcome="hit"`) > 0
	})
	return &clusterNode{node: n, client: http.DefaultClient}
}

// visitSlowly loads the page over a new connection. It opens its window for one piece at a time, so that each piece
// waits for a processor, as it does on a real network.
func visitSlowly(n *node, from net.IP, deadline time.Time) error {
	dialer := net.Dialer{Deadline: deadline, KeepAlive: -1, LocalAddr: &net.TCPAddr{IP: from}}
	tcp, err := dialer.Dial("tcp", n.https)
	if err != nil {
		return err
	}
	defer tcp.Close()
	tcp.SetDeadline(deadline)
	conn := tls.Client(tcp, &tls.Config{
		InsecureSkipVerify: true, NextProtos: []string{"h2"}, CurvePreferences: []tls.CurveID{tls.X25519},
	})
	var request strings.Builder
	request.WriteString(http2.ClientPreface)
	first := &h2Flood{Framer: http2.NewFramer(&request, nil)}
	first.encoder = hpack.NewEncoder(&first.headerBlock)
	first.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: virtualPieceBytes})
	first.writeHeaders(1, "/page", true)
	_, err = io.WriteString(conn, request.String())
	for frames := http2.NewFramer(conn, conn); err == nil; {
		var frame http2.Frame
		frame, err = frames.ReadFrame()
		piece, ok := frame.(*http2.DataFrame)
		if !ok {
			continue
		}
		if piece.StreamEnded() {
			return nil
		}
		<-time.After(slowdown * virtualRoundTrip)
		err = frames.WriteWindowUpdate(1, piece.Length)
	}
	return err
}

// A virtualCrowd counts how its visits end.
type virtualCrowd struct {
	node   *node
	random *rand.Rand
	visits sync.WaitGroup

	served, refused, gaveUp atomic.Int64
}

func (c *virtualCrowd) addVisitor() {
	from := net.IPv4(127, byte(1+c.random.IntN(200)), byte(c.random.IntN(250)), 1)
	deadline := time.Now().Add(slowdown * virtualPatience)
	c.visits.Go(func() {
		err := visitSlowly(c.node, from, deadline)
		switch {
		case err == nil:
			c.served.Add(1)
		case time.Now().Before(deadline):
			c.refused.Add(1)
		default:
			c.gaveUp.Add(1)
		}
	})
}

// arrive adds visitors at random times, at load times the node's capacity.
func (c *virtualCrowd) arrive(load float64, d time.Duration) {
	began := time.Now()
	meanGap := float64(time.Second) / (load * virtualCapacity)
	for at := time.Duration(0); at < d; at += time.Duration(c.random.ExpFloat64() * meanGap) {
		<-time.After(time.Until(began.Add(slowdown * at)))
		c.addVisitor()
	}
}

// loadForDNS returns the share of its capacity that a cluster's only node reports.
func (n *clusterNode) loadForDNS(t *testing.T) float64 {
	var list struct {
		Nodes []struct{ Load, Capacity float64 }
	}
	n.callAPI(t, "GET", "/v1/nodes", "", &list)
	if len(list.Nodes) != 1 {
		t.Fatalf("got %d nodes, want one", len(list.Nodes))
	}
	return list.Nodes[0].Load / list.Nodes[0].Capacity
}

func TestRushOnVirtualCores(t *testing.T) {
	testlevel.RequireRelease(t)
	n := startOnVirtualCores(t, buildWithVirtualCores(t))
	crowd := &virtualCrowd{node: n.node, random: testseed.Rand(t)}
	defer crowd.visits.Wait()
	defer n.kill() // ends the last visits

	crowd.arrive(0.6, 3*time.Second)
	for range 200 {
		crowd.addVisitor()
	}
	crowd.arrive(0.6, 3*time.Second)
	lost := crowd.refused.Load() + crowd.gaveUp.Load()
	load := n.loadForDNS(t)
	t.Logf("with room and a burst: %d served, %d lost, and a load of %.0f %%", crowd.served.Load(), lost, 100*load)
	if lost > 0 || load >= 0.5 {
		t.Error("want a node with room to lose no visitor, and to report a load under 50 %")
	}

	const counted = 6 * time.Second
	crowd.arrive(2, 8*time.Second)
	crowd.served.Store(0)
	crowd.arrive(2, counted)
	share := float64(crowd.served.Load()) / (virtualCapacity * counted.Seconds())
	load = n.loadForDNS(t)
	t.Logf("in a rush: %.0f %% of the capacity served, %d refused, %d gave up, and a load of %.0f %%",
		100*share, crowd.refused.Load(), crowd.gaveUp.Load(), 100*load)
	if share < 0.8 || share > 1.2 || load < 0.85 {
		t.Error("want a node in a rush to serve about its capacity, and to report a load over 85 %")
	}
}
