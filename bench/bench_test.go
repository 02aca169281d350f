package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestCPUClock(t *testing.T) {
	before, _ := processCPUTime(os.Getpid())
	var own unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &own); err != nil {
		t.Fatal(err)
	}
	after, err := processCPUTime(os.Getpid())
	if used := time.Duration(own.Nano()); err != nil || before <= 0 || before > used || used > after {
		t.Errorf("%v is not between %v and %v: %v", used, before, after, err)
	}
}

func TestServersAlternateAndWarmUp(t *testing.T) {
	s := &suite{rounds: 3, warmup: time.Second, duration: 2 * time.Second}
	sleeper, err := startProcess(t.TempDir(), "sleep", "sleep", "600")
	if err != nil {
		t.Fatal(err)
	}
	defer sleeper.stop()
	if _, err := sleeper.cpu(); err != nil {
		t.Skip("SKIPPED: the kernel does not list the children of a process: ", err)
	}
	var calls []string
	_, err = s.measure(t.Context(), &benchmarkTopic{
		servers: []*server{{process: sleeper, name: "a"}, {process: sleeper, name: "b"}}, rows: []row{{}}, prepare: prepareNothing,
		load: func(_ context.Context, _ *suite, target *server, _ *row, d time.Duration) (int64, error) {
			calls = append(calls, target.name+d.String())
			return 1, nil
		},
	})
	if got, want := strings.Join(calls, " "), "a1s a2s b1s b2s b1s b2s a1s a2s a1s a2s b1s b2s"; err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

func TestFillCacheRequestsEachPathAndComparesBodies(t *testing.T) {
	var requests atomic.Int64
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		io.WriteString(w, r.URL.Path)
	}))
	defer echo.Close()
	s, spec := &suite{originURL: echo.URL}, &row{paths: []string{"/a", "/b", "/a"}}
	if err := fillCache(t.Context(), s, &server{}, echo.URL, spec, 3); err != nil || requests.Load() != 2*(1+3) {
		t.Errorf("%d requests, %v", requests.Load(), err)
	}
	if fillCache(t.Context(), s, &server{}, echo.URL+"/other", spec, 3) == nil {
		t.Error("wrong bodies pass")
	}
}

func TestSelectTopics(t *testing.T) {
	all := []*benchmarkTopic{{name: "a"}, {name: "b"}, {name: "c"}}
	if got, err := selectTopics(all, "c, a"); err != nil || len(got) != 2 || got[0] != all[2] || got[1] != all[0] {
		t.Errorf("c, a: %v, %v", got, err)
	}
	if _, err := selectTopics(all, "a,d"); err == nil || !strings.Contains(err.Error(), "a, b, c") {
		t.Errorf("an unknown topic: %v", err)
	}
}

func TestParseWrkAndH2load(t *testing.T) {
	if n, err := parseWrk("Running 1s test\n  12345 requests in 1.00s, 12.3MB read\nRequests/sec: 1\n"); err != nil || n != 12345 {
		t.Errorf("wrk: %d, %v", n, err)
	}
	for _, bad := range []string{
		"  5 requests in 1.00s\n  Socket errors: connect 0, read 1, write 0, timeout 0\n",
		"  5 requests in 1.00s\n  Non-2xx or 3xx responses: 5\n",
		"nothing",
	} {
		if n, err := parseWrk(bad); err == nil {
			t.Errorf("wrk %q: %d without an error", bad, n)
		}
	}
	good := "requests: 640 total, 640 started, 640 done, 640 succeeded, 0 failed, 0 errored, 0 timeout\nstatus codes: 640 2xx, 0 3xx, 0 4xx, 0 5xx\n"
	if n, err := parseH2load(good); err != nil || n != 640 {
		t.Errorf("h2load: %d, %v", n, err)
	}
	for _, change := range [][2]string{{"0 failed", "1 failed"}, {"0 5xx", "3 5xx"}} {
		if n, err := parseH2load(strings.Replace(good, change[0], change[1], 1)); err == nil {
			t.Errorf("h2load with %s: %d without an error", change[1], n)
		}
	}
}

func TestMedian(t *testing.T) {
	for _, tt := range []struct {
		in   []float64
		want float64
	}{{[]float64{3}, 3}, {[]float64{9, 1, 5}, 5}, {[]float64{4, 1, 2, 9}, 3}} {
		if got := median(tt.in); got != tt.want {
			t.Errorf("median(%v) = %v, want %v", tt.in, got, tt.want)
		}
	}
}

// docs/performance.md must match those generated from the committed results.
func TestPageMatchesResults(t *testing.T) {
	all, err := loadResults("results")
	if err != nil || len(all) == 0 {
		t.Fatal(len(all), err)
	}
	checkFile := func(file, want string) {
		got, err := os.ReadFile("../docs/" + file)
		if err != nil || string(got) != want {
			t.Errorf("docs/%s is not what bench/results make (%v): run go run ./bench -assemble", file, err)
		}
	}
	manual, others := pages(all)
	checkFile("performance.md", manual)
	checkFile("../bench/results/"+othersFile, others)

}
