package e2e

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"edgecdn/origin/s3test"
)

// logCollector takes access logs as a collector does, and as the bucket at /logs.
type logCollector struct {
	*httptest.Server
	hangsUntil atomic.Pointer[chan struct{}]
	mu         sync.Mutex
	files      map[string]string // by the object's path or the idempotency key
	last       *http.Request
}

func startLogCollector(t *testing.T) *logCollector {
	c := &logCollector{files: map[string]string{}}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "PUT" && (s3test.Account{Key: "AKIA", Secret: "secret", Region: "eu-west-1"}).Refuses(w, r) {
			return
		}
		body, err := io.ReadAll(r.Body)
		if err != nil { // a restart has cancelled it
			return
		}
		if resume := c.hangsUntil.Load(); resume != nil {
			select {
			case <-*resume:
				w.WriteHeader(http.StatusServiceUnavailable)
			case <-r.Context().Done():
			}
			return
		}
		lines := must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(body)))))
		c.mu.Lock()
		defer c.mu.Unlock()
		c.files[cmp.Or(r.Header.Get("Idempotency-Key"), r.URL.Path)] = string(lines)
		c.last = r
	}))
	t.Cleanup(c.Close)
	return c
}

func (c *logCollector) text() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(slices.Collect(maps.Values(c.files)), "")
}

// wantEachOnce checks that the lines are those of the requests for /N, with N below count.
func (c *logCollector) wantEachOnce(t *testing.T, count int) {
	t.Helper()
	seen := map[string]int{}
	for line := range strings.Lines(c.text()) {
		var fields struct{ Target string }
		noError(t, json.Unmarshal([]byte(line), &fields))
		seen[fields.Target]++
	}
	for i := range count {
		if got := seen[fmt.Sprint("/", i)]; got != 1 || len(seen) != count {
			t.Fatalf("/%d is delivered %d times among %d targets, want once among %d", i, got, len(seen), count)
		}
	}
}

func startWithLogDelivery(t *testing.T, bucket, collector *logCollector) *node {
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, "secret")
	n, _ := startRestartable(t, fmt.Sprintf(`data: "{data}"
admin: {listen: "{admin}"}
origins:
  archive: {url: %s/logs/cdn, s3: {region: eu-west-1, key: AKIA, secret_file: %q}}
  collector: {url: %q}
server:
  http: ["{http}"]
  https: ["{https}"]
  access_log:
    send:
      - {origin: archive}
      - {origin: collector, path: "/ingest?a=b", headers: {Authorization: Bearer token}}
hosts: [{names: ["*"], origin: published, rules: [{when: {path: [/*]}, respond: {status: 200}}]}]
`, bucket.URL, secret, collector.URL))
	return n
}

func requestNumbered(c *client, from, to int) error {
	for i := from; i < to; i++ {
		if err := wantOK(c.Get(fmt.Sprint(c.baseURL, "/", i))); err != nil {
			return err
		}
	}
	return nil
}

// Three nodes with the same name deliver each line once, although one restarts under load.
func TestAccessLogsReachABucketAndACollector(t *testing.T) {
	t.Parallel()
	const each = 3400
	bucket, collector := startLogCollector(t), startLogCollector(t)
	var nodes []*node
	for range 3 {
		nodes = append(nodes, startWithLogDelivery(t, bucket, collector))
	}
	var load errgroup.Group
	for i, n := range nodes {
		c := newClient(t, n, "h1")
		noError(t, requestNumbered(c, i*each, i*each+10))
		load.Go(func() error { return requestNumbered(c, i*each+10, (i+1)*each) })
	}
	pids := []int{nodes[0].restart(t), nodes[1].cmd.Process.Pid, nodes[2].cmd.Process.Pid}
	noError(t, load.Wait())
	for i, n := range nodes {
		noError(t, syscall.Kill(pids[i], syscall.SIGTERM))
		n.wait(t)
		if strings.Contains(n.output.String(), `"target"`) {
			t.Errorf("node %d has written its access log to standard output", i)
		}
		if len(must(filepath.Glob(filepath.Join(n.dataDir, "logs", "*")))) > 0 { // a busy machine may stop it first
			n.start(t)
		}
	}
	for _, c := range []*logCollector{bucket, collector} {
		eventually(t, "all lines are delivered", func() bool { return strings.Count(c.text(), "\n") >= 3*each })
		c.wantEachOnce(t, 3*each)
	}
	const name = `\d{4}-\d\d-\d\d/edge-\d{8}T\d{6}\.\w{8}-\d{6}\.ndjson\.gz`
	wantAll(t, fmt.Sprint(bucket.last.Method, " ", bucket.last.URL, bucket.last.Header), "^PUT /logs/cdn/"+name, "Credential=AKIA/")
	wantAll(t, fmt.Sprint(collector.last.Method, " ", collector.last.URL, collector.last.Header), `^POST /ingest\?a=b`,
		`Idempotency-Key:\[`+name, `Authorization:\[Bearer token]`, `Encoding:\[gzip]`, `Type:\[application/x-ndjson]`)
}

// The lines of a killed node are sent by its next start. A collector that hangs delays neither visitors nor the bucket.
func TestAccessLogsOutlastAKillAndAnOutage(t *testing.T) {
	t.Parallel()
	bucket, collector := startLogCollector(t), startLogCollector(t)
	collector.hangsUntil.Store(new(make(chan struct{})))
	n := startWithLogDelivery(t, bucket, collector)
	noError(t, requestNumbered(newClient(t, n, "h1"), 0, 100))
	eventually(t, "the lines are flushed", func() bool {
		for _, file := range must(filepath.Glob(filepath.Join(n.dataDir, "logs", "*"))) {
			if reader, err := gzip.NewReader(strings.NewReader(readText(t, file))); err == nil {
				lines, _ := io.ReadAll(reader) // the stream has no end yet
				return bytes.Count(lines, []byte("\n")) == 100
			}
		}
		return false
	})
	n.killAll()
	n.start(t)
	t.Cleanup(n.killAll) // before that of start, which would wait for the restarted process
	awaitMetric(t, n, 1, "edge_access_log_deliveries_total", `origin="archive"`)
	bucket.wantEachOnce(t, 100)
	noError(t, requestNumbered(newClient(t, n, "h1"), 100, 200))
	close(*collector.hangsUntil.Swap(nil))
	n.restart(t)
	for _, c := range []*logCollector{bucket, collector} {
		eventually(t, "all lines are delivered", func() bool { return strings.Count(c.text(), "\n") >= 200 })
		c.wantEachOnce(t, 200)
	}
}
