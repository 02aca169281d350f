package main

// large.go measures the steps that grow with the number of objects on disk.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"edgecdn/cache/store"
	"edgecdn/internal/unit"
)

const (
	largeHost = "large.test"
	largePath = "/_origin/respond?size=100&header=Cache-Control:max-age%3D86400&header=Cache-Tag:some"
	// One object in largeTagEvery has the tag that is purged.
	largeTagEvery  = 100
	largeDiskBytes = 20 * unit.GiB // the index has one entry for each 4 KiB; the files take under 4 GB
	largeStarts    = 3
)

var restartedPID = regexp.MustCompile(`process (\d+)`)

// largeCache is a node's data directory and its cache.
type largeCache struct {
	*suite
	name, cacheDir string
	objects        int
}

func measureLarge(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	r := s.newResult(t)
	r.Text = fmt.Sprintf("Objects of 100 bytes, with their files in the page cache. The start is the median of %d, after a clean stop. "+
		"The sweep follows the purge of a tag that 1 in %d objects has, and its duration includes its pauses. "+
		"During one `edge restart`, a client opens a connection every 10 ms.", largeStarts, largeTagEvery)
	r.Columns = []string{"objects", "start, CPU", "sweep, CPU", "sweep, duration", "restart, duration", "restart, longest wait"}
	for _, objects := range []int{300_000, 3_000_000} {
		if s.short {
			objects /= 100
		}
		name := fmt.Sprint("edge-large-", objects)
		c := &largeCache{s, name, filepath.Join(s.dir, name+"-cache"), objects}
		times, err := c.measureSteps(ctx)
		if err := errors.Join(err, os.RemoveAll(c.cacheDir)); err != nil {
			return nil, err
		}
		row := []string{fmt.Sprint(objects)}
		for _, d := range times {
			row = append(row, formatNanoseconds(float64(d)))
		}
		r.Rows = append(r.Rows, row)
	}
	return r, nil
}

func (c *largeCache) measureSteps(ctx context.Context) ([]time.Duration, error) {
	edge, err := c.start(ctx)
	if err != nil {
		return nil, err
	}
	if err := edge.await(ctx, func() error { return errors.Join(getLarge(ctx, edge), wantOnDisk(ctx, edge, 1)) }); err != nil {
		return nil, err
	}
	edge.stop()
	if err := c.fill(ctx); err != nil {
		return nil, err
	}
	var starts []float64
	for range 1 + largeStarts { // the first has no list of survivors
		edge.stop()
		if edge, err = c.start(ctx); err != nil {
			return nil, err
		}
		used, err := edge.cpu()
		if err := errors.Join(err, wantOnDisk(ctx, edge, c.objects)); err != nil {
			return nil, err
		}
		starts = append(starts, float64(used))
	}
	sweepCPU, sweep, err := sweepLarge(ctx, edge)
	if err != nil {
		return nil, err
	}
	restart, wait, err := c.restart(ctx, edge)
	return []time.Duration{time.Duration(median(starts[1:])), sweepCPU, sweep, restart, wait}, err
}

func (c *largeCache) start(ctx context.Context) (*server, error) {
	return c.startEdgeNode(ctx, c.name, "{url: "+c.originURL+"}", "combined", fmt.Sprintf("store: {disk: [{path: %s, bytes: %v}]}\n", c.cacheDir, largeDiskBytes))
}

// fill copies the only object of the stopped node under other keys, which is much faster than requests.
func (c *largeCache) fill(ctx context.Context) error {
	var first store.ListedObject
	if err := store.List(c.cacheDir, func(o store.ListedObject) bool { first = o; return false }); err != nil {
		return err
	}
	d, err := store.OpenDisk([]store.DiskConfig{{Path: c.cacheDir, Bytes: largeDiskBytes}}, 1<<30, nil, slog.Default())
	if err != nil {
		return err
	}
	go d.Run(ctx)
	for i := 1; i < c.objects && err == nil; {
		key, meta := d.Hasher().Key(fmt.Sprintf("http://%s/%d", largeHost, i)), first.Meta
		if meta.URL = key.Hash.Lo; i%largeTagEvery != 0 {
			meta.Groups = meta.Groups[:len(meta.Groups)-1] // the tag follows the path's prefixes
		}
		if err = storeZeros(d, key, meta); errors.Is(err, store.ErrFull) {
			<-time.After(10 * time.Millisecond)
			err = ctx.Err()
		} else {
			i++
		}
	}
	return errors.Join(err, d.Close())
}

func storeZeros(d *store.Disk, key store.Key, meta store.Meta) error {
	w, err := d.Create(key, meta)
	if err != nil {
		return err
	}
	defer w.Abort()
	if _, err := w.Write(make([]byte, meta.Length)); err != nil {
		return err
	}
	stored, err := w.Commit(meta)
	if err == nil {
		stored.Close()
	}
	return err
}

func sweepLarge(ctx context.Context, edge *server) (cpu, took time.Duration, err error) {
	began := time.Now()
	before, beforeErr := edge.cpu()
	receipts, err := edge.callAdmin(ctx, http.MethodPost, "/v1/purges", `{"groups": {"host": "`+largeHost+`", "names": ["some"]}}`)
	for err == nil && !strings.Contains(receipts, `"counted": true`) {
		<-time.After(100 * time.Millisecond)
		receipts, err = edge.callAdmin(ctx, http.MethodGet, "/v1/purges", "")
	}
	after, afterErr := edge.cpu()
	return after - before, time.Since(began), errors.Join(err, beforeErr, afterErr)
}

// restart runs edge restart, checks that the new process has all objects that were not purged, and kills it.
func (c *largeCache) restart(ctx context.Context, edge *server) (took, longestWait time.Duration, err error) {
	var out []byte
	began, ended := time.Now(), make(chan error, 1)
	go func() {
		var err error
		out, err = exec.Command(c.edgePath, "restart", "--data", filepath.Join(c.dir, c.name)).CombinedOutput()
		ended <- err
	}()
	for err == nil && len(ended) == 0 {
		sent := time.Now()
		err = getLarge(ctx, edge)
		longestWait = max(longestWait, time.Since(sent))
		<-time.After(10 * time.Millisecond)
	}
	err, took = errors.Join(err, <-ended), time.Since(began)
	pid, pidErr := firstNumber("edge restart", restartedPID, string(out))
	if pidErr != nil {
		return 0, 0, errors.Join(err, pidErr)
	}
	defer syscall.Kill(int(pid), syscall.SIGKILL)
	left := c.objects - c.objects/largeTagEvery + 1 // the client has fetched one again
	return took, longestWait, errors.Join(err, wantOnDisk(ctx, edge, left))
}

// getLarge requests the first object on a new connection.
func getLarge(ctx context.Context, edge *server) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+edge.plainAddr+largePath, nil)
	if err == nil {
		req.Host, req.Close = largeHost, true
		_, _, err = send(req)
	}
	return err
}

var objectsOnDisk = regexp.MustCompile(`edge_store_objects\{.*tier="disk".*\} (\S+)`)

func wantOnDisk(ctx context.Context, edge *server, want int) error {
	metrics, err := edge.callAdmin(ctx, http.MethodGet, "/metrics", "")
	var got float64
	if m := objectsOnDisk.FindStringSubmatch(metrics); m != nil {
		got, err = strconv.ParseFloat(m[1], 64)
	}
	if err == nil && int(got) != want {
		return fmt.Errorf("%.0f objects are on disk, want %d", got, want)
	}
	return err
}

// formatNanoseconds formats a duration with three significant digits.
func formatNanoseconds(v float64) string {
	for _, unit := range []string{"ns", "µs", "ms"} {
		if v < 999.5 { // more would round to 1e+03
			return strconv.FormatFloat(v, 'g', 3, 64) + " " + unit
		}
		v /= 1000
	}
	return strconv.FormatFloat(v, 'g', 3, 64) + " s"
}
