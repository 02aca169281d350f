package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

func TestMemoryLimit(t *testing.T) {
	full(t)
	serveInControlGroup(t, testlevel.Size(160<<20, 512<<20), testlevel.Duration(t, 0))
}

// serveInControlGroup serves a working set of ten times the memory limit, with purges and with waves of
// slow clients that do not fit in memory. The node must refuse some clients, recover, and never send
// wrong data.
func serveInControlGroup(t *testing.T, limit int, duration time.Duration) {
	group := newMemoryCgroup(t, limit)
	s := newWorkingSet(t, 10*limit)
	origin := httptest.NewServer(s)
	t.Cleanup(origin.Close)
	n := s.node
	n.startInCgroup(t, group, fmt.Sprintf(`
data: "{data}"
server: {http: ["{http}"], https: ["{https}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
store: {disk: [{path: "{data}/cache", bytes: %d}]}
origins: {web: {url: %q}}
hosts: [{names: ["*"], origin: web}]
`, 4*limit, origin.URL))

	ctx, cancel := context.WithCancel(t.Context())
	var steady sync.WaitGroup
	defer steady.Wait()
	defer cancel()
	for i, protocol := range []string{"h1", "h1", "h1", "h1s", "h2", "h3"} {
		c := newClient(t, n, protocol)
		steady.Go(func() { s.fetchRandomObjects(ctx, c, rand.New(rand.NewPCG(1, uint64(i)))) })
	}
	steady.Go(func() { s.purgeOften(ctx) })
	waves := 0
	for end := time.Now().Add(duration); !t.Failed() && (waves == 0 || time.Now().Before(end)); waves++ {
		before := s.verifiedBytes.Load()
		eventuallyWithin(t, 4*waitTimeout, "the node serves twice its memory", func() bool { return s.requireNodeRunning() && s.verifiedBytes.Load() > before+2*int64(limit) })
		s.runSlowDownloads(waves, limit/(128<<10))
		eventually(t, "the node has memory again", func() bool {
			return s.requireNodeRunning() && metricSum(t, n, "edge_memory_available_bytes") > float64(limit/16)
		})
		for i, protocol := range protocols {
			c := newClient(t, n, protocol)
			eventually(t, "a new client is served", func() bool { return s.requireNodeRunning() && s.fetch(ctx, c, i, func() {}) == nil })
		}
	}
	t.Logf("%d waves, %d MiB checked, %d purges; refused %v requests and %v connections, closed %v; %d responses cut short",
		waves, s.verifiedBytes.Load()>>20, s.purges.Load(), metricSum(t, n, "edge_requests_refused_total", `reason="memory"`),
		metricSum(t, n, "edge_connections_refused_total", `limit="memory"`), metricSum(t, n, "edge_connections_shed_total"), s.truncatedResponses.Load())
	t.Logf("peak %s", regexp.MustCompile(`VmHWM.*`).Find(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", n.cmd.Process.Pid)))))
}

// startInCgroup starts the node with a configuration. If group is not empty, the node runs in that
// cgroup.
func (n *node) startInCgroup(t *testing.T, group, config string) {
	file := filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, n.expandPlaceholders(config))
	if n.args = []string{"serve", "--config", file}; group != "" {
		n.program, n.args = "sh", append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group, n.program}, n.args...)
	}
	n.start(t)
}

// newMemoryCgroup creates a cgroup with a memory limit, below the test's own cgroup. With cgroup v2,
// its parent is the nearest ancestor that delegates the memory controller.
func newMemoryCgroup(t *testing.T, limit int) string {
	own, _ := os.ReadFile("/proc/self/cgroup")
	parent, limitFile, swapFile := "", "memory.max", "memory.swap.max"
	if m := regexp.MustCompile(`:memory:(.*)`).FindSubmatch(own); m != nil {
		parent, limitFile, swapFile = "/sys/fs/cgroup/memory"+string(m[1]), "memory.limit_in_bytes", "memory.swappiness"
	} else if m := regexp.MustCompile(`0::(.*)`).FindSubmatch(own); m != nil {
		for dir := filepath.Join("/sys/fs/cgroup", string(m[1])); parent == "" && dir != "/"; dir = filepath.Dir(dir) {
			if text, _ := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control")); bytes.Contains(text, []byte("memory")) {
				parent = dir
			}
		}
	}
	if parent == "" {
		t.Skip("SKIPPED: no memory controller")
	}
	group, err := os.MkdirTemp(parent, "edge-test-")
	if err != nil {
		t.Skipf("SKIPPED: cannot create a control group: %v", err)
	}
	t.Cleanup(func() { eventually(t, "the control group is removed", func() bool { return os.Remove(group) == nil }) })
	writeFile(t, filepath.Join(group, limitFile), strconv.Itoa(limit))
	_ = os.WriteFile(filepath.Join(group, swapFile), []byte("0"), 0o644) // missing without swap
	return group
}

// workingSet is an origin, and the clients that check its objects. Each version of each object is
// a different part of the same random bytes.
type workingSet struct {
	t          *testing.T
	node       *node
	randomData []byte
	objects    []workingObject

	verifiedBytes, purges, truncatedResponses atomic.Int64
}

type workingObject struct {
	size       int
	version    atomic.Int64
	minVersion atomic.Int64 // older versions must not be served
}

// popularObjects get half of the requests and all purges.
const popularObjects = 60

func newWorkingSet(t *testing.T, total int) *workingSet {
	s := &workingSet{t: t, node: newNode(t), randomData: make([]byte, 64<<20)}
	rand.NewChaCha8([32]byte{}).Read(s.randomData)
	for i := 0; total > 0; i++ {
		size := []int{900_000, 1000, 30_000, 200_000, 4_000_000}[i%5] + i
		if i%500 == 499 {
			size = 40 << 20 // stored in slices
		}
		s.objects, total = append(s.objects, workingObject{size: size}), total-size
	}
	return s
}

func (s *workingSet) body(object int, version int64) []byte {
	return s.randomData[(object*4099+int(version)*1_000_003)%(24<<20):][:s.objects[object].size]
}

func (s *workingSet) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	object := must(strconv.Atoi(r.URL.Path[1:]))
	version := s.objects[object].version.Load()
	w.Header().Set("Cache-Control", "max-age=3600")
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Etag", fmt.Sprintf(`"%d"`, version))
	if object%7 == 3 && r.Header.Get("Range") == "" {
		w.Write(s.body(object, version)) // chunked
		return
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(s.body(object, version)))
}

func (s *workingSet) requireNodeRunning() bool {
	if !s.node.running() {
		s.t.Fatalf("the node has ended: %v", s.node.err)
	}
	return true
}

// fetch requests and verifies one object, and calls pause before each read. It returns an error for a
// refusal or a broken connection, and fails the test if the response is wrong or outdated.
func (s *workingSet) fetch(ctx context.Context, c *client, object int, pause func()) error {
	oldest, began := s.objects[object].minVersion.Load(), time.Now()
	req := c.request(s.t, "GET", "/"+strconv.Itoa(object), nil).WithContext(ctx)
	req.Host = "localhost"
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	version, err := strconv.ParseInt(strings.Trim(resp.Header.Get("Etag"), `"`), 10, 64)
	if resp.StatusCode != 200 || err != nil || version < oldest {
		if io.Copy(io.Discard, resp.Body); resp.StatusCode != 503 {
			s.t.Errorf("object %d, purged before version %d: %s %v", object, oldest, resp.Status, resp.Header)
		}
		return fmt.Errorf("status %d", resp.StatusCode)
	}
	for want, buffer := s.body(object, version), make([]byte, 32<<10); ; {
		pause()
		n, err := resp.Body.Read(buffer)
		var ok bool
		if want, ok = bytes.CutPrefix(want, buffer[:n]); !ok || err == io.EOF && len(want) > 0 {
			s.t.Errorf("%s: object %d is wrong %d bytes before its end: %v", c.name, object, len(want), resp.Header)
			return nil
		}
		if s.verifiedBytes.Add(int64(n)); err == io.EOF {
			return nil
		} else if err != nil {
			if ctx.Err() == nil {
				if s.truncatedResponses.Add(1) <= 20 {
					s.t.Logf("%s: object %d is cut %d bytes before its end, after %v: %v; %v",
						c.name, object, len(want), time.Since(began).Round(time.Millisecond), err, resp.Header["Cache-Status"])
				}
			}
			return err
		}
	}
}

func (s *workingSet) fetchRandomObjects(ctx context.Context, c *client, random *rand.Rand) {
	for ctx.Err() == nil && !s.t.Failed() {
		if s.fetch(ctx, c, random.IntN([]int{popularObjects, len(s.objects)}[random.IntN(2)]), func() {}) != nil {
			<-time.After(20 * time.Millisecond)
		}
	}
}

func (s *workingSet) purgeOften(ctx context.Context) {
	for object := 0; ctx.Err() == nil; object = (object + 7) % popularObjects {
		version := s.objects[object].version.Add(1)
		if !s.node.purge(s.t, fmt.Sprintf(`{"urls": ["http://localhost/%d"]}`, object)) {
			s.t.Error("a purge failed")
			return
		}
		s.objects[object].minVersion.Store(version)
		s.purges.Add(1)
		<-time.After(100 * time.Millisecond)
	}
}

func (s *workingSet) slowClient(i int) *client {
	protocol := []string{"h1s", "h2", "h1s", "h1", "h1s", "h2", "h1s"}[i%7]
	c := newClient(s.t, s.node, protocol)
	transport := c.Transport.(*http.Transport)
	transport.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
	transport.DialContext = slowDialer(net.IPv4(127, 0, byte(i), 1)).DialContext
	return c
}

// slowDialer returns a dialer with a small receive buffer and segment size, like a client on a slow
// network.
func slowDialer(from net.IP) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: from}, Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 16<<10)
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400)
		})
	}}
}

// runSlowDownloads starts at least the given number of slow downloads, and continues until the node
// refuses some. Then one in twenty finishes at full speed, and the others are cancelled.
func (s *workingSet) runSlowDownloads(wave, clients int) {
	t, random := s.t, rand.New(rand.NewPCG(2, uint64(wave)))
	refused := func() float64 { return metricSum(t, s.node, "edge_requests_refused_total", `reason="memory"`) }
	slow, end := context.WithCancel(t.Context())
	var downloads sync.WaitGroup
	defer downloads.Wait()
	defer end()
	starting, before := make(chan struct{}, 32), refused()
	for i := 0; s.requireNodeRunning() && (i < clients || i%100 != 0 || refused() == before); i++ {
		if i > 3*clients {
			t.Fatalf("none of %d slow downloads was refused for memory", i)
		}
		c, ctx, object := s.slowClient(i), slow, 5*random.IntN(popularObjects/5)
		if i%8 == 1 {
			object = random.IntN(len(s.objects))
		}
		if i%20 == 1 {
			ctx = t.Context()
		}
		starting <- struct{}{}
		started := sync.OnceFunc(func() { <-starting })
		downloads.Go(func() {
			defer c.CloseIdleConnections()
			defer started()
			_ = s.fetch(ctx, c, object, func() {
				started()
				select {
				case <-slow.Done():
				case <-time.After(5 * time.Second):
				}
			})
		})
	}
	if status := edge(t, "status", "--data", s.node.dataDir); !regexp.MustCompile(`requests are refused: (memory is low|.* share of the memory)`).MatchString(status) {
		t.Errorf("edge status does not show the refusals:\n%s", status)
	}
}
