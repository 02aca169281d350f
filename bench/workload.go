package main

// workload.go measures a node's mixed traffic: memory hits, disk hits and stored misses in one trace.

import (
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	workloadObjects, workloadRequestsPerHalf = 150_000, 160_000 // objects; requests in each half of the trace
	workloadShortDivisor                     = 40               // divides both under -short
	workloadMemory, workloadCache            = 768 << 20, 256 << 20
	// The larger trace has about twice the bytes. It gets twice the disk space, so that neither trace
	// causes evictions from disk.
	workloadDiskGiB, workloadLargeDiskGiB = 6, 12
	// workloadFullDiskGiB is full before the warm-up ends.
	workloadFullDiskGiB = 1
)

// processorNote compares results from two machines, which one run cannot do.
const processorNote = "\n\n**The ratio for the whole trace depends on the processor.** " +
	"Without text, edge has cost about as much CPU time as nginx on a Xeon at 2.0 GHz, and about a fifth less on an EPYC. " +
	"Compare releases only on one machine."

// workloadServer describes a server in the workload topic. It is started with an empty cache for each
// trace.
type workloadServer struct {
	name  string
	start func(s *suite, ctx context.Context, diskGiB int) (*server, error)
}

var workloadServers = []workloadServer{
	{"edge", (*suite).startWorkloadEdge}, {"nginx", (*suite).startWorkloadNginx},
	{"Traffic Server", (*suite).startWorkloadTrafficServer}, {"Varnish", (*suite).startVarnish},
}

// edgeOverHTTP3 names one more node, which gets the measured requests over HTTP/3.
const edgeOverHTTP3 = "edge over HTTP/3"

// workloadTotals holds one server's results for one trace.
type workloadTotals struct {
	samples                []sample  // one per round
	p99                    []float64 // one per round, in milliseconds
	originRequests, failed int64
}

func measureWorkload(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(s.dir, &fs); err == nil && fs.Type == unix.TMPFS_MAGIC {
		return nil, fmt.Errorf("a disk is %w: %s is in memory; set TMPDIR", errUnavailable, s.dir)
	}
	catalogue, half := workloadObjects, workloadRequestsPerHalf
	if s.short {
		catalogue, half = catalogue/workloadShortDivisor, half/workloadShortDivisor
	}
	usual, large := newTrace(catalogue, half), newTrace(10*catalogue, half)
	r := s.newResult(t)
	r.Text = fmt.Sprintf("%d HTTP/2 clients with %d streams each replay a Zipf trace (exponent %v) over %d objects of 1 kB to 1 MB; it requests %d of them, %.1f GB. "+
		"%d requests warm the cache, and the next %[7]d are measured in %d alternating parts. "+
		"Each server has all cores, %d GiB of disk and a control group of %d MiB, which includes its page cache and counts its CPU. "+
		"edge and Traffic Server have a %d MiB memory cache. Varnish has file storage and no access log, and includes hitch for TLS.",
		traceClients, traceStreams, zipfExponent, catalogue, usual.objects, float64(usual.bytes)/1e9, half, s.rounds, workloadDiskGiB, workloadMemory>>20, workloadCache>>20)
	r.Text += " A third of the objects are HTML, and requests have a browser's Accept-Encoding. " +
		"edge stores compressed copies, nginx uses gzip at level 4 for each response, and the others do not compress."
	r.Note = fmt.Sprintf("In the HTTP/3 rows, quic-go's client sends the measured requests to another node, and nginx still uses HTTP/2. "+
		"The 10× rows draw as many requests from ten times the objects and reach %d of them, %.1f GB. With %d GiB, the disk again holds them all. "+
		"More of the requests are misses, so compare the ratios to nginx.", large.objects, float64(large.bytes)/1e9, workloadLargeDiskGiB)
	r.Note += fmt.Sprintf(" The rows with a full disk have the first trace and %d GiB. "+
		"nginx checks its size only every 10 s, so it keeps more than that.", workloadFullDiskGiB)
	r.Note += processorNote
	tallies, err := s.replayOnServers(ctx, append(workloadServers, workloadServer{edgeOverHTTP3, (*suite).startWorkloadEdge}), usual, workloadDiskGiB)
	if err != nil {
		return nil, err
	}
	for _, srv := range workloadServers {
		if tallies[srv.name] != nil {
			t.servers = append(t.servers, &server{name: srv.name})
		}
	}
	r.Columns = t.columns()
	r.addWorkload("", t.servers, usual, tallies)
	r.addWorkload("HTTP/3: ", t.servers, usual, map[string]*workloadTotals{"edge": tallies[edgeOverHTTP3], "nginx": tallies["nginx"]})
	if tallies, err = s.replayOnServers(ctx, workloadServers[:2], large, workloadLargeDiskGiB); err != nil {
		return nil, err
	}
	r.addWorkload("10×: ", t.servers, large, tallies)
	tallies, err = s.replayOnServers(ctx, workloadServers[:2], usual, workloadFullDiskGiB)
	if err != nil {
		return nil, err
	}
	r.addWorkload("full disk: ", t.servers, usual, tallies)
	return r, nil
}

// addWorkload adds the rows for one trace. A server without totals gets empty cells. A server that
// failed more than 1 % of the requests gets empty CPU and latency cells.
func (r *result) addWorkload(prefix string, servers []*server, tr *workloadTrace, tallies map[string]*workloadTotals) {
	unknown := slices.Repeat([]float64{math.NaN()}, len(servers))
	cpu, p99, origin, failed := slices.Clone(unknown), slices.Clone(unknown), slices.Clone(unknown), slices.Clone(unknown)
	for i, srv := range servers {
		got := tallies[srv.name]
		if got == nil {
			continue
		}
		r.Samples[prefix+srv.name] = got.samples
		origin[i], failed[i] = float64(got.originRequests), float64(got.failed)
		if 100*got.failed <= int64(len(tr.measured)) {
			cpu[i], _ = medians(got.samples)
			p99[i] = median(got.p99)
		}
	}
	required := fmt.Sprintf("origin requests; %d (%.0f %%) required", tr.requiredFetches, 100*float64(tr.requiredFetches)/float64(len(tr.measured)))
	rows := [][]string{formatRow("CPU per request, µs", "%.0f", cpu), formatRow("p99 latency, ms", "%.1f", p99), formatRow(required, "%.0f", origin), formatRow("failed requests", "%.0f", failed)}
	clear(rows[3][1+len(servers):]) // omit the ratios of the failure counts
	for _, row := range rows {
		for i := range row {
			row[i] = strings.TrimSuffix(row[i], "NaN")
		}
		row[0] = prefix + row[0]
	}
	r.Rows = append(r.Rows, rows...)
}

// replayOnServers warms up all servers, and then replays one part of the measured half per round, with
// the servers alternating. Replaying the whole trace in each round would take too long.
func (s *suite) replayOnServers(ctx context.Context, servers []workloadServer, tr *workloadTrace, diskGiB int) (map[string]*workloadTotals, error) {
	var running []*server
	tallies := map[string]*workloadTotals{}
	for _, w := range servers {
		limited, err := s.withMemoryLimit(workloadMemory)
		if err != nil {
			return nil, err
		}
		defer limited.close()
		srv, err := w.start(limited, ctx, diskGiB)
		if reportSkipped(w.name, err) {
			continue
		} else if err != nil {
			return nil, err
		}
		warmup := new(workloadTotals)
		if err := s.replayPart(ctx, srv, s.replay, tr.warmup, warmup); err != nil {
			return nil, err
		}
		srv.name = w.name
		running, tallies[srv.name] = append(running, srv), &workloadTotals{failed: warmup.failed}
	}
	for turn, srv := range s.runOrder(&benchmarkTopic{servers: running}) {
		round, n := turn/len(running), len(tr.measured)
		replay := s.replay
		if srv.name == edgeOverHTTP3 {
			replay = replayHTTP3
		}
		if err := s.replayPart(ctx, srv, replay, tr.measured[n*round/s.rounds:n*(round+1)/s.rounds], tallies[srv.name]); err != nil {
			return nil, err
		}
	}
	return tallies, nil
}

// replayPart replays paths and adds the results to sum. Failed requests are an error for edge, and only
// counted for other servers.
func (s *suite) replayPart(ctx context.Context, srv *server, replay replayFunc, paths []string, sum *workloadTotals) error {
	defer unix.Sync() // otherwise this server's writes would delay the next server's reads
	before, err := s.originRequests(ctx)
	if err != nil {
		return err
	}
	var took []float64
	cost, err := srv.measureCost(func() (_ int64, err error) {
		defer srv.awaitIdle() // also count work that the server defers
		took, err = replay(ctx, srv, paths)
		return int64(len(paths)), err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", srv.name, err)
	}
	after, err := s.originRequests(ctx)
	if err != nil {
		return err
	}
	failed := int64(len(paths) - len(took))
	fmt.Printf("workload %s: %d requests, %.0f/s, %.0f µs, %d to the origin, %d failed\n", srv.name, len(paths), cost.Rate, cost.Microseconds, after-before, failed)
	if failed > 0 && srv.name == "edge" {
		log, _ := os.ReadFile(srv.logPath)
		return fmt.Errorf("edge failed %d of %d requests; its log ends:\n%s", failed, len(paths), log[max(0, len(log)-2000):])
	}
	sum.samples, sum.originRequests, sum.failed = append(sum.samples, cost), sum.originRequests+after-before, sum.failed+failed
	if len(took) > 0 {
		sum.p99 = append(sum.p99, took[len(took)*99/100])
	}
	return nil
}

var originTotalPattern = regexp.MustCompile(`"total": (\d+)`)

func (s *suite) originRequests(ctx context.Context) (int64, error) {
	stats, _, err := httpGet(ctx, s.originURL+"/_origin/stats")
	if err != nil {
		return 0, err
	}
	return firstNumber("the origin", originTotalPattern, string(stats))
}

func (s *suite) startWorkloadEdge(ctx context.Context, diskGiB int) (*server, error) {
	store := fmt.Sprintf("store: {memory: {bytes: %dMiB}, disk: [{path: %s/cache, bytes: %dGiB}]}\n", workloadCache>>20, s.dir, diskGiB)
	return s.startEdgeNode(ctx, "edge", "{url: "+s.originURL+"}", "combined", store)
}

func (s *suite) startWorkloadNginx(ctx context.Context, diskGiB int) (*server, error) {
	srv, _, err := s.runNginx(ctx, runtime.NumCPU(), diskGiB, nginxGzip)
	return srv, err
}

func (s *suite) startWorkloadTrafficServer(ctx context.Context, diskGiB int) (*server, error) {
	files := maps.Clone(trafficServerFiles)
	// The last line for a key counts. 8000 is the default average size.
	files["records.config"] += fmt.Sprintf(`CONFIG proxy.config.http.server_ports STRING {port}:ip-in=127.0.0.1 {tls}:ip-in=127.0.0.1:ssl
CONFIG proxy.config.exec_thread.limit INT %d
CONFIG proxy.config.cache.ram_cache.size INT %d
CONFIG proxy.config.cache.min_average_object_size INT 8000
`, runtime.NumCPU(), workloadCache)
	files["storage.config"] = fmt.Sprintf("{dir} %dG\n", diskGiB)
	files["ssl_multicert.config"] = "dest_ip=* ssl_cert_name={dir}/../cert.pem ssl_key_name={dir}/../key.pem\n"
	return s.runTrafficServer(ctx, files)
}

// startVarnish runs Varnish with its built-in VCL behind hitch, which connects over a Unix socket with
// the PROXY protocol.
func (s *suite) startVarnish(ctx context.Context, diskGiB int) (*server, error) {
	varnish, err := s.findProgram("varnishd", "-V")
	if err != nil {
		return nil, err
	}
	hitch, err := s.findProgram("hitch", "-V")
	if err != nil {
		return nil, err
	}
	socket := s.dir + "/varnish.sock"
	srv, err := s.startProxy(ctx, "Varnish", varnish, nil, "-F", "-j", "none", "-n", "{dir}", "-T", "none", "-b", "{origin}", "-p", "feature=+http2",
		"-a", "127.0.0.1:{port}", "-a", socket+",PROXY,mode=666", "-s", fmt.Sprintf("file,{dir}/storage,%dG", diskGiB))
	if err != nil {
		return nil, err
	}
	config := s.dir + "/hitch.conf"
	if err := os.WriteFile(config, fmt.Appendf(nil, "pem-file = {\n cert = \"%s/cert.pem\"\n private-key = \"%[1]s/key.pem\"\n}\n", s.dir), 0o644); err != nil {
		return nil, err
	}
	_, err = s.run(ctx, "hitch", httpProbe("https://"+srv.tlsAddr+probePath), hitch, "--config="+config, "--user=nobody", "--ocsp-dir=", "--workers="+strconv.Itoa(runtime.NumCPU()),
		"--frontend=["+strings.Replace(srv.tlsAddr, ":", "]:", 1), "--backend="+socket, "--write-proxy-v2", "--alpn-protos=h2,http/1.1")
	return srv, err
}
