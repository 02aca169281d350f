package e2e

// sweep_test.go measures the fraction of time that sweeps keep a disk busy. The cache has its own loop
// device, whose busy time the kernel counts. make bench reports it; TestSweepIsPacedByDiskTime checks the pauses.

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/testlevel"
)

const (
	// A case is repeated until it has been measured for sweepSampleMin. In a pass of 3 s, one 40 ms stall of the
	// machine's disk outweighs all of the sweep's work.
	sweepSampleMin = 20 * time.Second
	// sweepMemoryObjectsMax is the maximum number of objects that are also loaded into memory.
	sweepMemoryObjectsMax = 5000
)

// The test measures one sweep over 100,000 objects, from the purge until its deletions are durable.
func TestSoakSweepOfLargeDisk(t *testing.T) {
	testlevel.RequireRelease(t)
	filled := fillDisk(t, 100_000, 1000)
	for _, tt := range []struct {
		name   string
		purges []string
		warm   bool
		left   int
	}{
		{"prefix", []string{`{"prefixes": ["a.test/3"]}`}, false, 90_000},
		{"tag, soft", []string{`{"groups": {"host": "a.test", "names": ["tag-1"]}, "mode": "soft"}`}, false, 100_000},
		{"everything", []string{`{"all": true}`}, false, 0},
		{"everything, soft, warm page cache", []string{`{"all": true, "mode": "soft"}`}, true, 100_000},
	} {
		runOnRealAndSlowDisk(t, tt.name, filled, func(t *testing.T, d *sweepTestNode) diskUse {
			if tt.warm {
				for name := range d.initialSegmentSizes {
					must(os.ReadFile(name))
				}
			}
			use := d.measure(t, func(second int) bool {
				for _, purge := range tt.purges {
					if second == 0 && !d.purge(t, purge) {
						t.Fatal("a purge failed")
					}
				}
				return metricSum(t, d.node, "edge_cache_sweeps_total") == 0
			})
			if left := diskObjects(t, d.node); left != tt.left {
				t.Errorf("%d objects are left, want %d", left, tt.left)
			}
			return use
		})
	}
}

// A small disk is swept after every purge. The test sends one purge a second, and empties the page
// cache before each.
func TestSoakSweepOfSmallDisk(t *testing.T) {
	testlevel.RequireRelease(t)
	for _, objects := range []int{10, 500, 9000} {
		runOnRealAndSlowDisk(t, strconv.Itoa(objects), fillDisk(t, objects, 20_000), func(t *testing.T, d *sweepTestNode) diskUse {
			return d.measure(t, func(second int) bool {
				d.emptyPageCache()
				if !d.purge(t, fmt.Sprintf(`{"urls": ["http://a.test%s"]}`, sweepObjectPath(10*second))) {
					t.Fatal("a purge failed")
				}
				return second < 60
			})
		})
	}
}

// sweepTestNode is a node whose disk cache holds a known number of objects.
type sweepTestNode struct {
	*node
	objects             int
	origin, cache       string
	ioStatPath          string           // path of the device's I/O statistics
	initialSegmentSizes map[string]int64 // size of each segment file at the start
}

func sweepObjectPath(i int) string { return fmt.Sprintf("/%d/%d", i%10, i) }

// fillDisk fills the disk cache of a new node with objects of the given size, and returns the stopped
// node.
func fillDisk(t *testing.T, objects, size int) sweepTestNode {
	body := make([]byte, size)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=36000, stale-if-error=36000")
		w.Header().Set("Cache-Tag", fmt.Sprint("tag-", r.URL.Path[1]%2))
		w.Header().Set("Content-Length", strconv.Itoa(size))
		w.Write(body)
	}))
	t.Cleanup(origin.Close)
	d := sweepTestNode{node: newNode(t), objects: objects, origin: origin.URL, cache: t.TempDir()}
	d.serve(t)
	for tries := 0; diskObjects(t, d.node) < objects && tries < 5; tries++ { // a busy node skips some writes to disk
		d.request(t, objects)
		eventually(t, "the copies are made", func() bool { return metricSum(t, d.node, "edge_store_copies_pending") == 0 })
	}
	d.awaitOnDisk(t, objects)
	d.signal(t, syscall.SIGTERM)
	d.wait(t)
	return d
}

func (d *sweepTestNode) serve(t *testing.T) {
	d.startInCgroup(t, "", fmt.Sprintf(`
data: "{data}"
server: {http: ["{http}"], https: ["{https}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
store: {disk: [{path: %q, bytes: 1GiB}]}
origins: {web: {url: %q}}
hosts: [{names: ["*"], origin: web}]
`, d.cache, d.origin))
}

// request requests the first n objects.
func (d *sweepTestNode) request(t *testing.T, n int) {
	const workers = 8
	c := newClient(t, d.node, "h1")
	var all sync.WaitGroup
	for worker := range workers {
		all.Go(func() {
			for i := worker; i < n && !t.Failed(); i += workers {
				req := c.request(t, "GET", sweepObjectPath(i), nil)
				req.Host = "a.test"
				if a, err := c.tryDo(req); err != nil || a.StatusCode != 200 {
					t.Errorf("object %d: %v, %v", i, a.Response, err)
				}
			}
		})
	}
	all.Wait()
}

// diskUse is the time for which a device was busy in a period.
type diskUse struct{ busy, elapsed time.Duration }

func (u diskUse) share() float64 { return float64(u.busy) / float64(u.elapsed) }

// runOnRealAndSlowDisk logs the disk use of test on copies of a node: on this machine's disk, and on an
// emulated hard disk. A case on the real disk runs alone, because its loop device also counts as busy
// while it waits for the writes of other cases.
func runOnRealAndSlowDisk(t *testing.T, name string, filled sweepTestNode, test func(*testing.T, *sweepTestNode) diskUse) {
	requireProgram(t, "mkfs.ext4")
	for _, kind := range []string{"fast", "slow"} {
		t.Run(name+", "+kind, func(t *testing.T) {
			if kind == "slow" {
				t.Parallel()
			}
			var total diskUse
			for total.elapsed < sweepSampleMin && !t.Failed() {
				var use diskUse
				t.Run("copy", func(t *testing.T) { use = test(t, startOnOwnDisk(t, filled, kind)) })
				if use.elapsed == 0 {
					break // the subtest has given the reason
				}
				total.busy += use.busy
				total.elapsed += use.elapsed
			}
			if total.elapsed == 0 {
				t.SkipNow()
			}
			t.Logf("%s, %s: in all, busy %.2f %% of %.0f s", name, kind, 100*total.share(), total.elapsed.Seconds())
		})
	}
}

// startOnOwnDisk starts a copy of a node on a "fast" or "slow" loop device, with an empty page cache.
func startOnOwnDisk(t *testing.T, filled sweepTestNode, kind string) *sweepTestNode {
	d, image, slow := filled, filepath.Join(t.TempDir(), "image"), new(slowFile)
	d.node, d.cache = newNode(t), t.TempDir()
	command := func(program string, args ...string) string {
		out, err := exec.Command(program, args...).CombinedOutput()
		if err != nil {
			t.Skipf("SKIPPED: %s (loop devices take root): %s", program, out)
		}
		return strings.TrimSpace(string(out))
	}
	command("cp", "-a", filled.dataDir+"/.", d.dataDir)
	command("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", "-N", "1000", "-d", filled.cache, image, "1500M")
	direct := "--direct-io=on"
	if kind == "slow" {
		slow = newSlowFile(t, image)
		image, direct = slow.path, "--direct-io=off"
	}
	loop := command("losetup", "-f", "--show", direct, image)
	t.Cleanup(func() { _ = exec.Command("losetup", "-d", loop).Run() })
	command("mount", "-o", "noatime", loop, d.cache)
	t.Cleanup(func() { _ = exec.Command("umount", d.cache).Run() })
	d.ioStatPath = "/sys/block/" + filepath.Base(loop) + "/stat"
	d.initialSegmentSizes = map[string]int64{}
	for _, name := range must(filepath.Glob(filepath.Join(d.cache, "*.seg"))) {
		d.initialSegmentSizes[name] = must(os.Stat(name)).Size()
	}
	d.serve(t)
	for range 2 {
		d.request(t, min(d.objects/10, sweepMemoryObjectsMax))
	}
	command("sync", "-f", d.cache)
	d.emptyPageCache()
	slow.slow.Store(true)
	return &d
}

// emptyPageCache drops the segment files from the page cache. It skips data appended since the start,
// because dropping that would make the kernel write it early.
func (d *sweepTestNode) emptyPageCache() {
	for name, size := range d.initialSegmentSizes {
		f := must(os.Open(name))
		_ = unix.Fadvise(int(f.Fd()), 0, size&^4095, unix.FADV_DONTNEED) // best effort; measure logs how much was read
		f.Close()
	}
}

// measure calls step once a second until it returns false, and returns the device's busy time over that
// period.
func (d *sweepTestNode) measure(t *testing.T, step func(second int) bool) diskUse {
	const sectorsRead, sectorsWritten, ioTicks = 2, 6, 9
	counter := func(i int) float64 {
		return must(strconv.ParseFloat(strings.Fields(readText(t, d.ioStatPath))[i], 64))
	}
	began, read, written := time.Now(), counter(sectorsRead), counter(sectorsWritten)
	busy, worst := []float64{counter(ioTicks)}, 0.0
	for more := true; more; {
		if more = step(len(busy) - 1); more {
			<-time.After(time.Second)
		}
		busy = append(busy, counter(ioTicks))
		worst = max(worst, (busy[len(busy)-1]-busy[max(len(busy)-11, 0)])/10_000)
	}
	use := diskUse{time.Duration(busy[len(busy)-1]-busy[0]) * time.Millisecond, time.Since(began)}
	read, written = counter(sectorsRead)-read, counter(sectorsWritten)-written
	t.Logf("busy %.2f %% of %.0f s, %.1f %% of the worst 10 s; %v passes read %.1f MB and wrote %.1f MB", 100*use.share(),
		time.Since(began).Seconds(), 100*worst, metricSum(t, d.node, "edge_cache_sweeps_total"), read*512/1e6, written*512/1e6)
	if read+written == 0 {
		t.Error("the device was not used, want a sweep on it")
	}
	return use
}
