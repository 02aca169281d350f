package main

// overload.go measures how many pages a server delivers while more visitors arrive than its CPU can serve.

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"edgecdn/bench/link"
)

const (
	// A server may run for cpuQuota in each cpuPeriod. The links and the visitors need several times as much.
	cpuQuota  = 2 * time.Millisecond
	cpuPeriod = 20 * time.Millisecond

	capacityVisitors = 25
	capacityTime     = 6 * time.Second
	// A peak follows calmTime at half the capacity. Visitors who arrive in its second half are counted.
	calmTime = 3 * time.Second
	peakTime = 24 * time.Second
	// quickVisit is the time within which a visitor hardly notices a rush.
	quickVisit = 3 * time.Second
	// visitLagMax is how late the generator may start a visit. Beyond it, the machine is the limit and not the server.
	visitLagMax = 500 * time.Millisecond
)

const overloadText = "Higher is better. New visitors arrive at random times, each over its own link of 70 ms and 20 Mbit/s, and want a cached page of 21 files and 2.2 MB. " +
	"They give up after 10 s, and repeat half of their failed attempts, at most twice. Each server has one thread and a tenth of a core; nginx has no access log and no HTTP/3. " +
	"A peak lasts 24 s, and its second half counts."

const overloadNote = "The capacity is measured with 25 visitors who repeat their visits. It can be too low, so a share can exceed 100 %. " +
	"With a fallback, visitors also try HTTP/2 once HTTP/3 has failed or taken 300 ms. Those shares refer to the capacity over HTTP/3, which costs more."

var (
	overloadLink  = link.Profile{RoundTrip: 70 * time.Millisecond, Mbits: 20, Queue: 100 * time.Millisecond, BBR: true}
	overloadLoads = []float64{2, 5}
)

// overloadCase is a row of the table.
type overloadCase struct {
	name, server               string
	capacityDialer, peakDialer dialer
}

var overloadCases = []overloadCase{
	{"edge, HTTP/2", viaEdge, dialHTTP2, dialHTTP2},
	{"nginx, HTTP/2", viaNginx, dialHTTP2, dialHTTP2},
	{"edge, HTTP/3 with a fallback", viaEdge, dialHTTP3, dialWithFallback},
}

func measureOverload(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	if err := s.writeCrowdFiles(); err != nil {
		return nil, err
	}
	r := s.newResult(t)
	r.Text = overloadText
	r.Columns = []string{"", "capacity, visits/s"}
	for _, load := range overloadLoads {
		r.Columns = append(r.Columns, fmt.Sprintf("%v times: %% of it in %v", load, quickVisit), fmt.Sprint("in ", patience))
	}
	rounds := map[[2]int][]float64{} // by row and figure
	for range s.rounds {
		for row, c := range overloadCases {
			figures, err := s.measureRush(ctx, &c)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", c.name, err)
			}
			for i, figure := range figures {
				rounds[[2]int{row, i}] = append(rounds[[2]int{row, i}], figure)
			}
		}
	}
	for row, c := range overloadCases {
		line := []string{c.name, fmt.Sprintf("%.1f", median(rounds[[2]int{row, 0}]))}
		for i := 1; i < len(r.Columns)-1; i++ {
			line = append(line, fmt.Sprintf("%.0f", median(rounds[[2]int{row, i}])))
		}
		r.Rows = append(r.Rows, line)
	}
	return r, nil
}

// writeCrowdFiles writes the origin's files.
func (s *suite) writeCrowdFiles() error {
	noise := make([]byte, crowdPartBytes)
	rand.Read(noise)
	err := os.MkdirAll(s.dir+"/www", 0o755)
	for path, size := range map[string]int{"/1kB": 1e3, crowdPage: crowdPageBytes, crowdPart: crowdPartBytes} {
		err = errors.Join(err, os.WriteFile(s.dir+"/www"+path, noise[:size], 0o600))
	}
	return err
}

// measureRush returns the figures of one row, from a new link and a new server.
func (s *suite) measureRush(ctx context.Context, c *overloadCase) (figures []float64, err error) {
	l, err := link.New(overloadLink)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	var group controlGroup
	defer func() { group.remove() }()
	defer s.stopProcessesFrom(len(s.processes))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	srv, err := s.startRushedServer(ctx, l, c.server, networkEdgeConfig)
	if err != nil {
		return nil, err
	}
	if group, err = srv.limitCPU(); err != nil {
		return nil, err
	}
	capacity, err := (&crowd{host: &l.Near, dial: c.capacityDialer}).capacity(ctx, capacityVisitors, capacityTime)
	if err != nil {
		return nil, err
	}
	figures = []float64{capacity}
	for _, load := range overloadLoads {
		shares, err := s.measurePeak(ctx, &crowd{host: &l.Near, dial: c.peakDialer}, capacity, load)
		if err != nil {
			return nil, err
		}
		figures = append(figures, shares...)
	}
	fmt.Printf("overload %s: %.1f\n", c.name, figures)
	return figures, ctx.Err()
}

// startRushedServer starts an origin and a server with one thread on the far host, and fills the server's cache.
func (s *suite) startRushedServer(ctx context.Context, l *link.Link, name, edgeConfig string) (*process, error) {
	err := errors.Join(l.Near.Do(tuneTCP), l.Far.Do(tuneTCP), s.startFarOrigin(ctx, &l.Far))
	if err != nil {
		return nil, err
	}
	if name == viaNginx {
		err = s.startNginxOn(ctx, &l.Far, nginxCacheServerBlock, "443")
	} else {
		settings := strings.NewReplacer("{origin}", `url: "http://127.0.0.1:8080"`, "{site}", "cache", "{http3}", "true")
		err = s.startOn(ctx, &l.Far, "443", 1, settings.Replace(edgeConfig), "env", "GOMAXPROCS=1 "+s.edgePath+" serve --config {dir}/config")
	}
	if err != nil {
		return nil, err
	}
	local := &crowd{host: &l.Far, dial: dialHTTP2}
	return s.processes[len(s.processes)-1], errors.Join(local.visit(ctx, nil), local.visit(ctx, nil))
}

// measurePeak returns the percent of the capacity that is served within quickVisit, and within the visitors' patience.
func (s *suite) measurePeak(ctx context.Context, c *crowd, capacity, load float64) ([]float64, error) {
	peak := peakTime
	if s.short {
		peak /= 4
	}
	attempts, lag := c.arrive(ctx, phase{capacity / 2, calmTime}, phase{load * capacity, peak}, phase{capacity / 2, patience})
	if lag > visitLagMax && !s.short {
		return nil, fmt.Errorf("a visit began %v late: the machine is too busy", lag)
	}
	var shares []float64
	for _, within := range []time.Duration{quickVisit, patience} {
		served := countServed(attempts, calmTime+peak/2, calmTime+peak, within)
		shares = append(shares, 100*float64(served)/(peak/2).Seconds()/capacity)
	}
	return shares, nil
}

// limitCPU moves a server into a new control group with cpuQuota. The caller removes the group, also after an error.
func (p *process) limitCPU() (controlGroup, error) {
	quota, period := cpuQuota.Microseconds(), cpuPeriod.Microseconds()
	parent := filepath.Join(cgroupRoot, "cpu")
	settings := [][2]string{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}}
	if _, err := os.Stat(parent); err != nil {
		parent = cgroupRoot
		settings = [][2]string{{"cpu.max", fmt.Sprint(quota, period)}}
	}
	dir, err := os.MkdirTemp(parent, "edge-bench-")
	if err != nil {
		return nil, fmt.Errorf("a CPU limit is %w (it needs root): %w", errUnavailable, err)
	}
	pids, err := p.pids()
	for _, pid := range pids {
		settings = append(settings, [2]string{"cgroup.procs", strconv.Itoa(pid)})
	}
	for _, setting := range settings {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, setting[0]), []byte(setting[1]), 0o644))
	}
	return controlGroup{dir}, err
}
