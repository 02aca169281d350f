package main

// offload_servers.go starts the caches of the offload topic. Each gets the same total size, and keeps its own policy.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// cacheSize is the size of a cache's two tiers. A server with one tier gets their sum.
type cacheSize struct{ diskMiB, memoryMiB int64 }

func (s cacheSize) totalMiB() int64 { return s.diskMiB + s.memoryMiB }

// A fullCache is a running server of the offload topic. Its files are on a file system of their own.
type fullCache struct {
	*server
	dir string
	// purge makes the cache fetch again for a request that is about to be sent.
	purge func(*http.Request) error
	// written returns the bytes written to disk so far, given those fetched. It is nil for a cache without a disk.
	written func(fetched int64) (int64, error)
	// check, if set, returns an error if the replay has distorted the result.
	check func(largestUse int64) error
	// pauseAbove, if set, is the disk use in bytes above which the clients wait.
	pauseAbove int64
	// pendingWrites, if set, returns how many objects wait to be written to disk.
	pendingWrites func() (int64, error)

	mu             sync.Mutex
	bytesSinceWait int64 // see awaitWrites
}

type fullCacheStarter struct {
	name  string
	start func(s *suite, ctx context.Context, size cacheSize) (*fullCache, error)
}

var fullCacheStarters = []fullCacheStarter{
	{"edge", (*suite).startFullEdge},
	{"nginx", (*suite).startFullNginx},
	{"Traffic Server", (*suite).startFullTrafficServer},
	{"Varnish", (*suite).startFullVarnish},
}

// inMemory returns a suite in front of another origin, whose directory is a new tmpfs. A replay is much faster than
// real traffic, so a real disk would make the caches drop writes. The caller must call closeInMemory.
func (s *suite) inMemory(originURL string) (*suite, error) {
	dir, err := os.MkdirTemp(s.dir, "tmpfs-")
	if err != nil {
		return nil, err
	}
	if err := unix.Mount("none", dir, "tmpfs", 0, "mode=755"); err != nil {
		return nil, fmt.Errorf("a tmpfs is %w (it needs root): %w", errUnavailable, err)
	}
	inner := &suite{settings: s.settings, dir: dir, originURL: originURL, versions: s.versions}
	if err := makeCertificate(dir); err != nil {
		inner.closeInMemory()
		return nil, err
	}
	return inner, nil
}

func (s *suite) closeInMemory() {
	s.stopProcessesFrom(0)
	if err := unix.Unmount(s.dir, unix.MNT_DETACH); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
	}
	s.close()
}

// diskUse returns the bytes in use on the cache's file system.
func (c *fullCache) diskUse() (int64, error) {
	var fs unix.Statfs_t
	err := unix.Statfs(c.dir, &fs)
	return int64(fs.Blocks-fs.Bfree) * fs.Bsize, err
}

// awaitSpace waits while the disk use is above pauseAbove.
func (c *fullCache) awaitSpace(ctx context.Context) error {
	for began := time.Now(); c.pauseAbove > 0; <-time.After(20 * time.Millisecond) {
		used, err := c.diskUse()
		if err != nil || used <= c.pauseAbove {
			return err
		}
		if ctx.Err() != nil || time.Since(began) > time.Minute {
			return errors.Join(ctx.Err(), fmt.Errorf("the cache stays at %d MiB", used>>20))
		}
	}
	return nil
}

// bytesPerWait is how much the clients request before they let the cache finish its writes.
const bytesPerWait = 4 << 20

// awaitWrites counts a request for so many bytes. After each bytesPerWait, it makes all clients wait until no write is
// pending. Otherwise a replay of large files would push them out of memory before they are on disk.
func (c *fullCache) awaitWrites(bytes int64) error {
	if c.pendingWrites == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytesSinceWait += bytes
	if c.bytesSinceWait < bytesPerWait {
		return nil
	}
	c.bytesSinceWait = 0
	for began := time.Now(); time.Since(began) < time.Minute; <-time.After(2 * time.Millisecond) {
		pending, err := c.pendingWrites()
		if err != nil || pending == 0 {
			return err
		}
	}
	return errors.New("the cache's writes are still pending after a minute")
}

func (s *suite) startFullEdge(ctx context.Context, size cacheSize) (*fullCache, error) {
	config := fmt.Sprintf("    purge_from: [127.0.0.1]\n"+
		"store: {memory: {bytes: %dMiB}, disk: [{path: {dir}/cache, bytes: %dMiB}]}\n", size.memoryMiB, size.diskMiB)
	edge, err := s.startEdgeNode(ctx, "edge", "{url: "+s.originURL+"}", "off", config)
	if err != nil {
		return nil, err
	}
	c := &fullCache{server: edge, dir: s.dir, purge: sendPurge}
	c.written = func(int64) (int64, error) { return sumOfMetrics(ctx, edge, "disk_written_bytes_total") }
	c.pendingWrites = func() (int64, error) { return sumOfMetrics(ctx, edge, "copies_pending") }
	c.check = func(int64) error {
		stored, storedErr := sumOfMetrics(ctx, edge, "disk_stored_total")
		dropped, err := sumOfMetrics(ctx, edge,
			"copies_dropped_total", "disk_dropped_total", "memory_full_total", "disk_buffers_full_total")
		if 100*dropped > stored {
			err = errors.Join(err, fmt.Errorf("the replay has outrun edge: it dropped %d writes of %d", dropped, stored))
		}
		return errors.Join(storedErr, err)
	}
	return c, nil
}

// sumOfMetrics adds up all series of the metrics edge_store_NAME.
func sumOfMetrics(ctx context.Context, edge *server, names ...string) (int64, error) {
	metrics, err := edge.callAdmin(ctx, http.MethodGet, "/metrics", "")
	if err != nil {
		return 0, err
	}
	sum := 0.0
	for _, name := range names {
		pattern := regexp.MustCompile(`\nedge_store_` + name + `(?:\{.*\})? (\S+)`)
		series := pattern.FindAllStringSubmatch(metrics, -1)
		if series == nil {
			return 0, fmt.Errorf("edge has no metric edge_store_%s", name)
		}
		for _, match := range series {
			value, err := strconv.ParseFloat(match[1], 64)
			if err != nil {
				return 0, err
			}
			sum += value
		}
	}
	return int64(sum), nil
}

// startFullNginx runs an nginx that keeps to its size. Its cache manager checks max_size every 10 s, which is longer
// than a replay needs to fill the cache. So a second, tiny cache is kept over its limit until ctx ends. The manager
// then visits both every 50 ms.
func (s *suite) startFullNginx(ctx context.Context, size cacheSize) (*fullCache, error) {
	program, err := s.findProgram("nginx", "-v")
	if err != nil {
		return nil, err
	}
	tinyDir := s.dir + "-tiny" // outside the file system whose use is measured
	config := strings.NewReplacer("{size}", fmt.Sprint(size.totalMiB()), "{tiny}", tinyDir).Replace(fullNginxConfig)
	nginx, err := s.startProxy(ctx, "nginx", program, map[string]string{"nginx.conf": config},
		"-e", "{dir}/error.log", "-c", "{dir}/nginx.conf")
	if err != nil {
		return nil, err
	}
	go func() {
		for n := 0; ctx.Err() == nil; n++ {
			_, _, _ = httpGet(ctx, fmt.Sprint("http://", nginx.plainAddr, "/tiny/", n)) // check notices the effect
			if n > 200 {
				<-time.After(45 * time.Millisecond)
			}
		}
	}()
	c := &fullCache{server: nginx, dir: s.dir, pauseAbove: (size.totalMiB() + 8) << 20}
	c.purge = func(get *http.Request) error { // it has no PURGE
		get.Header.Set("X-Refresh", "1")
		return nil
	}
	c.written = func(fetched int64) (int64, error) { return fetched, nil }
	c.check = func(largestUse int64) error {
		if largestUse > (size.totalMiB()<<20)*11/10 {
			return fmt.Errorf("nginx has used %d MiB, over 110 %% of its size", largestUse>>20)
		}
		return nil
	}
	return c, nil
}

// Like the other servers, nginx stores each range of a video under a key of its own.
const fullNginxConfig = `daemon off;
user root;
pid {dir}/pid;
events {}
http {
	access_log off;
	sendfile on;
	keepalive_requests 100000000;
	client_body_temp_path {dir}/temp;
	proxy_temp_path {dir}/temp;
	fastcgi_temp_path {dir}/temp;
	uwsgi_temp_path {dir}/temp;
	scgi_temp_path {dir}/temp;
	proxy_cache_path {dir}/cache levels=1:2 keys_zone=main:32m max_size={size}m inactive=1d
		manager_files=100000 use_temp_path=off;
	proxy_cache_path {tiny} keys_zone=tiny:8m max_size=4k inactive=1d
		manager_files=1 manager_sleep=50ms use_temp_path=off;
	upstream origin { server {origin}; keepalive 16; keepalive_requests 100000000; }
	server {
		listen 127.0.0.1:{port};
		proxy_http_version 1.1;
		proxy_set_header Connection "";
		proxy_set_header Range $http_range;
		proxy_buffer_size 64k;
		proxy_buffers 8 64k;
		location / {
			proxy_pass http://origin;
			proxy_cache main;
			proxy_cache_key $uri$http_range;
			proxy_cache_valid 206 1d;
			proxy_cache_bypass $http_x_refresh;
		}
		location /tiny/ { proxy_pass http://origin; proxy_cache tiny; }
	}
}
`

func (s *suite) startFullTrafficServer(ctx context.Context, size cacheSize) (*fullCache, error) {
	files := maps.Clone(trafficServerFiles)
	// The last line for a key counts. 8000 is the default average size.
	files["records.config"] += fmt.Sprintf(`CONFIG proxy.config.log.logging_enabled INT 0
CONFIG proxy.config.cache.ram_cache.size INT %dM
CONFIG proxy.config.cache.min_average_object_size INT 8000
CONFIG proxy.config.cache.agg_write_backlog INT 64M
CONFIG proxy.config.cache.threads_per_disk INT 2
`, size.memoryMiB)
	files["storage.config"] = fmt.Sprintf("{dir} %dM\n", size.diskMiB)
	files["remap.config"] = "map / http://{origin}/ @plugin=cache_range_requests.so\n"
	srv, err := s.runTrafficServer(ctx, files)
	if err != nil {
		return nil, err
	}
	written := func(int64) (int64, error) { return writtenByDiskThreads(srv.cmd.Process.Pid) }
	return &fullCache{server: srv, dir: s.dir, purge: sendPurge, written: written}, nil
}

var bytesWrittenPattern = regexp.MustCompile(`wchar: (\d+)`)

// writtenByDiskThreads returns the bytes that Traffic Server's threads for the disk have written.
func writtenByDiskThreads(pid int) (total int64, err error) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	if err != nil {
		return 0, err
	}
	for _, thread := range threads {
		name, _ := os.ReadFile(thread + "/comm") // another kind of thread may have ended
		if !strings.Contains(string(name), "AIO") {
			continue
		}
		counters, err := os.ReadFile(thread + "/io")
		if err != nil {
			return 0, err
		}
		written, err := firstNumber(thread, bytesWrittenPattern, string(counters))
		if err != nil {
			return 0, err
		}
		total += written
	}
	return total, nil
}

// startFullVarnish runs Varnish in memory. A replay compresses hours into seconds, so it updates its LRU order on
// every hit, and may evict any number of objects for a new one.
func (s *suite) startFullVarnish(ctx context.Context, size cacheSize) (*fullCache, error) {
	program, err := s.findProgram("varnishd", "-V")
	if err != nil {
		return nil, err
	}
	srv, err := s.startProxy(ctx, "Varnish", program, map[string]string{"cache.vcl": fullVarnishConfig},
		"-F", "-j", "none", "-n", "{dir}/work", "-T", "none", "-a", "127.0.0.1:{port}", "-f", "{dir}/cache.vcl",
		"-s", fmt.Sprintf("malloc,%dM", size.totalMiB()), "-p", "lru_interval=0", "-p", "nuke_limit=100000",
		"-p", "http_range_support=off", "-p", "vsl_space=1M", "-p", "thread_pools=1", "-p", "thread_pool_min=20")
	return &fullCache{server: srv, dir: s.dir, purge: sendPurge}, err
}

const fullVarnishConfig = `vcl 4.1;
backend origin { .host = "{origin}"; }
sub vcl_recv {
	if (req.method == "PURGE") { return (purge); }
	if (req.http.Range) { set req.http.X-Range = req.http.Range; unset req.http.Range; }
}
sub vcl_hash { hash_data(req.http.X-Range); }
sub vcl_backend_fetch { if (bereq.http.X-Range) { set bereq.http.Range = bereq.http.X-Range; } }
sub vcl_backend_response { if (beresp.status == 206) { set beresp.ttl = 1d; } }
`
