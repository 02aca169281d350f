package main

// trace.go generates the trace of the workload topic and replays it with h2load or quic-go.

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	zipfExponent               = 0.9
	traceClients, traceStreams = 16, 4
	// Every textInterval-th object is text, unless it has more than textKBMax. The others do not compress.
	textInterval, textKBMax = 3, 256
)

// workloadTrace is a sequence of requests in two halves of equal length.
type workloadTrace struct {
	warmup, measured []string // request paths
	objects          int      // distinct objects in both halves
	bytes            int64    // total size of those objects
	requiredFetches  int      // origin requests in the measured half, for a cache that keeps everything
}

// newTrace draws both halves from a catalogue of objects. The result depends only on the arguments.
func newTrace(catalogue, half int) *workloadTrace {
	random := rand.New(rand.NewPCG(1, 2))
	// Each element is the size in kB of 1 % of the objects.
	percents := slices.Concat(slices.Repeat([]int{1, 4, 16}, 25), slices.Repeat([]int{64}, 17), slices.Repeat([]int{256}, 7), []int{1024})
	kB := make([]int, catalogue)
	for i := range kB {
		kB[i] = percents[random.IntN(len(percents))]
	}
	paths, seen := make([]string, 2*half), make([]bool, catalogue)
	t := &workloadTrace{warmup: paths[:half], measured: paths[half:]}
	for i, object := range zipfDraws(random, catalogue, len(paths)) {
		paths[i] = fmt.Sprintf("/video/%dkB.bin?n=%d", kB[object], object)
		if object%textInterval == textInterval-1 && kB[object] <= textKBMax {
			paths[i] = fmt.Sprintf("/text/%dkB.html?n=%d", kB[object], object)
		}
		if !seen[object] {
			seen[object] = true
			t.objects++
			t.bytes += int64(kB[object]) * 1000
			if i >= half {
				t.requiredFetches++
			}
		}
	}
	return t
}

// zipfDraws returns n random numbers in [0, objects). The probability of i is proportional to
// 1/(i+1)^zipfExponent.
func zipfDraws(random *rand.Rand, objects, n int) []int {
	weights := zipfWeights(objects, zipfExponent)
	draws := make([]int, n)
	for i := range draws {
		draws[i] = drawWeighted(random, weights)
	}
	return draws
}

// zipfWeights returns the running sums of 1/(i+1)^exponent.
func zipfWeights(objects int, exponent float64) []float64 {
	weights := make([]float64, objects)
	sum := 0.0
	for i := range weights {
		sum += math.Pow(float64(i+1), -exponent)
		weights[i] = sum
	}
	return weights
}

// drawWeighted returns a random index, given the running sums of the weights.
func drawWeighted(random *rand.Rand, weights []float64) int {
	i, _ := slices.BinarySearch(weights, random.Float64()*weights[len(weights)-1])
	return i
}

// replay requests each path once and returns the sorted latencies of the successful requests, in
// milliseconds. Each client is a separate process, because all clients of one h2load would request the
// same URLs.
func (s *suite) replay(ctx context.Context, target *server, paths []string) ([]float64, error) {
	var clients errgroup.Group
	took := make([][]float64, min(traceClients, len(paths)))
	for client := range took {
		clients.Go(func() error {
			var urls []string
			for i := client; i < len(paths); i += len(took) {
				urls = append(urls, "https://"+target.tlsAddr+paths[i])
			}
			file := filepath.Join(s.dir, fmt.Sprint("h2load-", client))
			defer os.Remove(file) // h2load would append to an existing log
			cmd := exec.CommandContext(ctx, "h2load", "-n", strconv.Itoa(len(urls)), "-m", strconv.Itoa(traceStreams), "-i", "-",
				"-H", "accept-encoding: "+browserCodings,
				"--connection-inactivity-timeout=30s", "--connection-active-timeout=3m", "--log-file", file)
			cmd.Stdin = strings.NewReader(strings.Join(urls, "\n"))
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("h2load: %w\n%s", err, out)
			}
			log, err := os.ReadFile(file)
			if err == nil {
				took[client], err = parseH2loadLog(string(log))
			}
			return err
		})
	}
	err := clients.Wait()
	return slices.Sorted(slices.Values(slices.Concat(took...))), err
}

// replayFunc is the type of replay and replayHTTP3.
type replayFunc func(ctx context.Context, target *server, paths []string) ([]float64, error)

// replayHTTP3 is replay over HTTP/3. A failed request is an error.
func replayHTTP3(ctx context.Context, target *server, paths []string) ([]float64, error) {
	streams, ctx := errgroup.WithContext(ctx)
	took := make([]float64, len(paths))
	for client := range traceClients {
		transport := newHTTP3()
		defer transport.Close()
		for stream := range traceStreams {
			streams.Go(func() (err error) {
				buf := make([]byte, 64<<10)
				for i := client*traceStreams + stream; i < len(paths) && err == nil; i += traceClients * traceStreams {
					began := time.Now()
					_, err = fetchWith(ctx, acceptingCodings{transport}, "https://"+target.udpAddr+paths[i], buf)
					took[i] = time.Since(began).Seconds() * 1000
				}
				return err
			})
		}
	}
	err := streams.Wait()
	slices.Sort(took)
	return took, err
}

// acceptingCodings gives each request a browser's Accept-Encoding.
type acceptingCodings struct{ http.RoundTripper }

func (t acceptingCodings) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Accept-Encoding", browserCodings)
	return t.RoundTripper.RoundTrip(req)
}

// parseH2loadLog returns the latency in milliseconds of each complete response with status 200.
func parseH2loadLog(log string) (took []float64, err error) {
	for line := range strings.Lines(log) {
		var start, status, microseconds int64
		if _, err := fmt.Sscan(line, &start, &status, &microseconds); err != nil {
			return nil, fmt.Errorf("h2load's log: %q: %w", line, err)
		}
		if status == 200 {
			took = append(took, float64(microseconds)/1000)
		}
	}
	return took, nil
}
