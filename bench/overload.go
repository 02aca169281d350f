package main

// overload.go measures a server that receives more new TLS connections than it can handle.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	overloadTimeout = 2 * time.Second
	// The load lasts for overloadWarmup and then overloadWindow. Only clients that arrive during the
	// window are counted.
	overloadWarmup, overloadWindow = 5 * time.Second, 4 * time.Second
)

func overloadTopic(s *suite) *benchmarkTopic {
	return &benchmarkTopic{name: "overload", title: "New TLS connections at twice the capacity", extraServers: []serverStarter{s.newEdge, s.newNginx}, customMeasure: measureOverload}
}

func measureOverload(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	r := s.newResult(t)
	r.Text = fmt.Sprintf("Each server is limited to a tenth of a core. Every client opens a connection, requests 1 kB and waits at most %v. Counting starts after %v.", overloadTimeout, overloadWarmup)
	names := []string{"capacity, connections/s", "served in time, % of capacity"}
	err := s.compare(t, r, names, func(template *server) ([]float64, error) {
		first := len(s.processes)
		srv, err := t.extraServers[slices.Index(t.servers, template)](ctx)
		if err != nil {
			return nil, err
		}
		group, err := srv.limitCPU()
		defer func() {
			s.stopProcessesFrom(first)
			os.Remove(group)
		}()
		if err != nil {
			return nil, err
		}
		capacity, err := connectionCapacity(ctx, srv)
		if err != nil {
			return nil, err
		}
		return []float64{capacity, 100 * measureGoodput(ctx, srv, 2*capacity) / capacity}, nil
	})
	// Drop the ratio columns: the second row is already a ratio.
	for i := range r.Rows {
		r.Columns, r.Rows[i] = r.Columns[:1+len(t.servers)], r.Rows[i][:1+len(t.servers)]
	}
	return r, err
}

// limitCPU moves a server into a new control group that is limited to a tenth of a core.
func (p *process) limitCPU() (group string, err error) {
	parent, file, quota := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", "10000"
	if _, err := os.Stat(parent); err != nil {
		parent, file, quota = "/sys/fs/cgroup", "cpu.max", "10000 100000"
	}
	if group, err = os.MkdirTemp(parent, "edge-bench-"); err != nil {
		return "", fmt.Errorf("a CPU limit is %w (it needs root): %w", errUnavailable, err)
	}
	pids, err := p.pids()
	err = errors.Join(err, os.WriteFile(filepath.Join(group, file), []byte(quota), 0o644))
	for _, pid := range pids {
		err = errors.Join(err, os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o644))
	}
	return group, err
}

// connectionCapacity returns the connections per second that the server completes when 32 clients each
// connect in a loop.
func connectionCapacity(ctx context.Context, srv *server) (float64, error) {
	if err := visitOnce(ctx, srv); err != nil {
		return 0, err
	}
	cost, err := srv.measureCost(func() (int64, error) {
		var clients loopGroup
		stop := time.Now().Add(3 * time.Second)
		for range 32 {
			clients.run(func() (n int64, err error) {
				for ; err == nil && time.Now().Before(stop); n++ {
					err = visitOnce(ctx, srv)
				}
				return n, err
			})
		}
		return clients.wait()
	})
	return cost.Rate, err
}

// measureGoodput starts rate clients per second, and returns how many per second were served within
// overloadTimeout.
func measureGoodput(ctx context.Context, srv *server, rate float64) float64 {
	var clients sync.WaitGroup
	var served atomic.Int64
	began := time.Now()
	for at := time.Duration(0); at < overloadWarmup+overloadWindow && ctx.Err() == nil; at += time.Duration(float64(time.Second) / rate) {
		<-time.After(at - time.Since(began))
		counted := at >= overloadWarmup
		clients.Go(func() {
			if visitOnce(ctx, srv) == nil && counted {
				served.Add(1)
			}
		})
	}
	clients.Wait()
	return float64(served.Load()) / overloadWindow.Seconds()
}

// visitOnce requests 1 kB over a new connection.
func visitOnce(ctx context.Context, srv *server) error {
	ctx, cancel := context.WithTimeout(ctx, overloadTimeout)
	defer cancel()
	secure := &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
	transport := &http.Transport{DisableKeepAlives: true, DialTLSContext: func(_ context.Context, network, address string) (net.Conn, error) {
		return (&tls.Dialer{Config: secure}).DialContext(ctx, network, address) // the request's context also cancels the dial
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+srv.tlsAddr+"/video/1kB.bin", nil)
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if n, err := io.Copy(io.Discard, resp.Body); err != nil || n != 1000 || resp.StatusCode != http.StatusOK {
		return errors.Join(err, fmt.Errorf("%s: %s with %d bytes", srv.name, resp.Status, n))
	}
	return nil
}
