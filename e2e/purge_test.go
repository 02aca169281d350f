package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// countingOrigin starts an origin whose response body is the number of requests that it has received.
func countingOrigin(t *testing.T) *sampleOrigin {
	var fetches atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=36000, stale-if-error=36000")
		w.Header().Set("ETag", `"always"`)
		fmt.Fprint(w, fetches.Add(1))
	}))
	t.Cleanup(server.Close)
	return &sampleOrigin{url: server.URL}
}

// fetch requests path from a node in front of a countingOrigin. It returns the number in the body, and
// whether the response was a cache hit.
func (n *node) fetch(t *testing.T, path string) (number int, hit bool) {
	t.Helper()
	resp, err := http.Get("http://" + n.http + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != 200 {
		t.Fatalf("%s: %s %v", path, resp.Status, err)
	}
	if number, err = strconv.Atoi(string(body)); err != nil {
		t.Fatal(err)
	}
	return number, strings.HasPrefix(resp.Header.Get("Cache-Status"), "edge; hit")
}

// purge sends a purge request and reports whether the node acknowledged it.
func (n *node) purge(t *testing.T, body string) bool {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(n.dataDir, "admin.token"))
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequest("POST", "http://"+n.admin+"/v1/purges", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	var created struct{ ID, State string }
	return resp.StatusCode == 202 && json.NewDecoder(resp.Body).Decode(&created) == nil && created.ID != ""
}

// awaitOnDisk waits until the disk tier has at least the given number of objects and no write backlog.
func (n *node) awaitOnDisk(t *testing.T, objects int) {
	t.Helper()
	backlog := regexp.MustCompile(`(?m)^edge_store_disk_backlog_bytes\{.*\} 0$`)
	eventually(t, "objects are on disk", func() bool { return diskObjects(t, n) >= objects && backlog.MatchString(n.metrics(t)) })
}

// A node that is killed right after acknowledging a purge does not serve the purged responses again. It
// keeps responses that are newer than the purge or do not match it.
func TestPurgeSurvivesKill(t *testing.T) {
	n := startEdge(t, countingOrigin(t))
	warm := func(path string) (number int) {
		for range 3 {
			number, _ = n.fetch(t, path)
		}
		return number
	}
	other := warm("/other/1")
	for round, body := range []string{
		`{"urls": ["http://HOST/dir/1"]}`,
		`{"prefixes": ["HOST/dir"]}`,
		`{"urls": ["http://HOST/dir/1"]}`,
	} {
		old := warm("/dir/1")
		n.awaitOnDisk(t, 2)
		if !n.purge(t, strings.ReplaceAll(body, "HOST", n.http)) {
			t.Fatal("not acknowledged")
		}
		n.kill()
		n.start(t)
		if number, hit := n.fetch(t, "/dir/1"); number == old || hit {
			t.Errorf("round %d: fetch %d is served (hit %v), and %d was purged", round, number, hit, old)
		}
		if number, hit := n.fetch(t, "/other/1"); number != other || !hit {
			t.Errorf("round %d: fetch %d (hit %v) of what was not purged, not %d", round, number, hit, other)
		}
		newer := warm("/dir/1")
		n.awaitOnDisk(t, 2)
		n.kill()
		n.start(t)
		if number, hit := n.fetch(t, "/dir/1"); number != newer || !hit {
			t.Errorf("round %d: fetch %d (hit %v), not %d, which is newer than the purge", round, number, hit, newer)
		}
	}
}

// A node that is killed during a burst of purges keeps every purge that it acknowledged.
func TestPurgeStormSurvivesKill(t *testing.T) {
	const objects, workers = 400, 8
	n := startEdge(t, countingOrigin(t))
	path := func(i int) string { return fmt.Sprintf("/%d", i) }
	before := make([]int, objects)
	for i := range before {
		for range 2 {
			before[i], _ = n.fetch(t, path(i))
		}
	}
	n.awaitOnDisk(t, objects*9/10)
	acknowledged := make([]bool, objects)
	var next, done atomic.Int64
	enough := make(chan struct{})
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for i := int(next.Add(2)); i < objects; i = int(next.Add(2)) { // every second object
				if !n.purge(t, fmt.Sprintf(`{"urls": ["http://%s%s"]}`, n.http, path(i))) {
					return
				}
				acknowledged[i] = true
				if done.Add(1) == objects/8 {
					close(enough)
				}
			}
		})
	}
	select {
	case <-enough:
	case <-time.After(2 * waitTimeout):
		t.Errorf("only %d purges are acknowledged", done.Load())
	}
	n.kill()
	wg.Wait()
	n.start(t)
	kept := 0
	for i := range before {
		number, hit := n.fetch(t, path(i))
		if acknowledged[i] && (number == before[i] || hit) {
			t.Errorf("%s is back, and its purge was acknowledged", path(i))
		}
		if hit {
			kept++
		}
	}
	t.Logf("%d purges acknowledged before the kill, %d objects kept", done.Load(), kept)
	if kept < objects/3 {
		t.Errorf("only %d of %d that were not purged are there", kept, objects)
	}
}

// The commands in docs/guides/purge.md work as written and print the documented output.
func TestPurgeDocs(t *testing.T) {
	requireProgram(t, "curl")
	text, err := os.ReadFile("../docs/guides/purge.md")
	if err != nil {
		t.Fatal(err)
	}
	n := newNode(t)
	dir := t.TempDir()
	n.dataDir = filepath.Join(dir, "data")
	n.args = []string{"serve", "--origin", countingOrigin(t).url, "--http", n.http, "--https", "off", "--admin", n.admin, "--data", n.dataDir}
	n.start(t)
	var outputs []string
	for _, block := range regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		cmd := exec.Command("sh", "-c", strings.ReplaceAll(block[1], "127.0.0.1:8081", n.admin))
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", block[1], err, out)
		}
		outputs = append(outputs, string(out))
	}
	wants := []string{`"state": "applied",`, `"mode": "soft",`, `"dry_run": true,`, `"reason": "new logo",`}
	if len(outputs) != len(wants) {
		t.Fatalf("%d commands", len(outputs))
	}
	for i, want := range wants {
		if !strings.Contains(outputs[i], want) {
			t.Errorf("%s, want %s", outputs[i], want)
		}
	}
	shown := regexp.MustCompile("(?s)```json\n(.*?)\n```").FindStringSubmatch(string(text))
	var created struct{ ID string }
	if err := json.Unmarshal([]byte(outputs[0]), &created); err != nil || strings.ReplaceAll(shown[1], "ID", created.ID) != strings.TrimSpace(outputs[0]) {
		t.Errorf("%s is shown, %s is answered", shown[1], outputs[0])
	}
}

// On a full disk, purges are refused as not durable. They succeed again once there is space.
// Acknowledged purges survive a kill.
func TestPurgeOnFullDisk(t *testing.T) {
	small := mountSmallDisk(t, 4)
	t.Setenv("E2E_ORIGIN", countingOrigin(t).url)
	t.Setenv("E2E_DISK", t.TempDir())
	n := newNode(t)
	n.dataDir = filepath.Join(small, "data")
	file := filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, n.expandPlaceholders(`
server: {http: ["{http}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
data: "{data}"
store: {disk: [{path: "${E2E_DISK}", bytes: 64MiB}]}
origins: {site: {url: "${E2E_ORIGIN}"}}
hosts: [{names: ["*"], origin: site}]
`))
	n.args = []string{"serve", "--config", file}
	n.start(t)
	var before [2]int
	for range 3 {
		for i := range before {
			before[i], _ = n.fetch(t, fmt.Sprintf("/%d", i))
		}
	}
	n.awaitOnDisk(t, 2)
	if !n.purge(t, `{"hosts": ["a.example"]}`) {
		t.Fatal("not acknowledged")
	}
	ballast := filepath.Join(small, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 8<<20), 0o600); err == nil {
		t.Fatal("the disk is not full")
	}
	// A few more purges fit into the last page of the log file.
	body := fmt.Sprintf(`{"urls": ["http://%s/0"]}`, n.http)
	acknowledged := 0
	for n.purge(t, body) {
		if acknowledged++; acknowledged > 1000 {
			t.Fatal("a full disk takes all")
		}
	}
	if _, hit := n.fetch(t, "/0"); hit {
		t.Error("not durable, and not applied either")
	}
	if n.purge(t, body) || metric(t, n, "edge_purge_not_durable_total") != 2 {
		t.Error("not counted")
	}
	// The node also starts on a full disk.
	n.kill()
	if err := os.Remove(filepath.Join(n.dataDir, "admin.addr")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(small, "more"), make([]byte, 1<<20), 0o600); err == nil {
		t.Fatal("the disk is not full")
	}
	n.start(t)
	n.awaitOutput(t, "pass --admin to commands") // otherwise the disk had space, and the test proves nothing
	// A response fetched after the last acknowledged purge may still be cached, because the later
	// purges were refused.
	if number, hit := n.fetch(t, "/0"); acknowledged > 0 && number == before[0] {
		t.Errorf("fetch %d is served (hit %v) on a full disk, and was purged", number, hit)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	if !n.purge(t, body) || !n.purge(t, `{"hosts": ["b.example"]}`) {
		t.Error("there is room, and purges are refused")
	}
	n.kill()
	n.start(t)
	if number, hit := n.fetch(t, "/0"); number == before[0] || hit {
		t.Errorf("fetch %d is served (hit %v), and was purged", number, hit)
	}
	if number, hit := n.fetch(t, "/1"); number != before[1] || !hit {
		t.Errorf("fetch %d (hit %v) of what was not purged, not %d", number, hit, before[1])
	}
	if lost := metric(t, n, "edge_purge_log_lost_total"); lost != 0 {
		t.Error("the log was lost")
	}
}
