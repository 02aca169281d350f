package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
)

// A tag that a write has invalidated stays invalid across restarts, even if the disk tier is too large
// for a prompt sweep.
func TestInvalidationsSurviveRestarts(t *testing.T) {
	full(t)
	var fetches atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.Header().Set("Cache-Group-Invalidation", fmt.Sprintf("%q", r.URL.RawQuery))
			return
		}
		w.Header().Set("Cache-Control", "max-age=36000")
		w.Header().Set("Cache-Groups", fmt.Sprintf("%q", r.URL.Path))
		fmt.Fprint(w, fetches.Add(1))
	}))
	t.Cleanup(origin.Close)
	n, _ := startRestartable(t, restartConfigFor(&sampleOrigin{url: origin.URL}))
	for i := 0; i%1000 != 0 || metricSum(t, n, "edge_store_objects", `tier="disk"`) <= 10_100; i++ {
		n.fetch(t, fmt.Sprint("/filler/", i))
	}
	before := map[string]int{}
	for _, path := range []string{"/kept", "/kill", "/stop", "/restart"} {
		before[path], _ = n.fetch(t, path)
	}
	n.awaitOnDisk(t, int(fetches.Load()))
	stop := func() {
		n.signal(t, syscall.SIGTERM)
		<-n.exited
		n.start(t)
	}
	stop() // now the responses are only on disk
	kill := func() {
		eventually(t, "the invalidation is saved", func() bool {
			_, err := os.Stat(filepath.Join(n.dataDir, "invalidations"))
			return err == nil
		})
		n.killAll()
		n.start(t)
	}
	for _, step := range []struct {
		path string
		do   func()
	}{{"/kill", kill}, {"/stop", stop}, {"/restart", func() { n.restart(t) }}} {
		noError(t, wantOK(http.Post("http://"+n.http+"/write?"+step.path, "", nil)))
		step.do()
		t.Cleanup(n.killAll)
		http.DefaultClient.CloseIdleConnections() // an old process would pass requests to the origin
		got, _ := n.fetch(t, step.path)
		if got == before[step.path] {
			t.Errorf("%s: the invalidated response is back", step.path)
		}
		if again, hit := n.fetch(t, step.path); again != got || !hit {
			t.Errorf("%s: the new response was not stored", step.path)
		}
		if got, hit := n.fetch(t, "/kept"); got != before["/kept"] || !hit {
			t.Errorf("%s: another response was lost", step.path)
		}
	}
	if sweeps := metricSum(t, n, "edge_cache_sweeps_total"); sweeps != 0 {
		t.Errorf("%v sweeps of the disk", sweeps)
	}
}
