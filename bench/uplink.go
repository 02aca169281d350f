package main

// uplink.go measures how much of a server's link is useful while more visitors arrive than the link can carry.

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"edgecdn/bench/link"
)

const (
	uplinkPeak      = 40 * time.Second
	uplinkParts     = 9
	uplinkPageBytes = crowdPageBytes + uplinkParts*crowdPartBytes
)

const uplinkText = "Higher is better, and the aim is 90 %. New visitors arrive at random times, and want a cached page of 10 files and 1 MB. " +
	"They share the server's link of 50 Mbit/s, with a round trip of 30 ms and a queue of 50 ms. " +
	"They give up after 10 s, and repeat half of their failed attempts, at most twice. " +
	"The useful share of the link is what carries the pages that arrive in time. A peak lasts 40 s, and the pages that end in its second half count."

const uplinkNote = "edge has `server.limits.bandwidth: 50Mbit`, and [refuses the excess](guides/rushes.md#the-uplink). nginx has no limit set. " +
	"Pages that began earlier count too, so a share can exceed 100 %. " +
	"A median of 0 means that no page arrived in time."

var (
	uplinkProfile = link.Profile{RoundTrip: 30 * time.Millisecond, Mbits: 50, Queue: 50 * time.Millisecond, BBR: true, Shared: true}
	uplinkLoads   = []float64{2, 5}
)

// uplinkCase is a row of the table.
type uplinkCase struct {
	name, server string
	dial         dialer
}

var uplinkCases = []uplinkCase{
	{"edge, HTTP/2", viaEdge, dialHTTP2},
	{"edge, HTTP/3", viaEdge, dialHTTP3},
	{"nginx, HTTP/2", viaNginx, dialHTTP2},
}

// uplinkFigures describes a peak.
type uplinkFigures struct {
	usefulPercent, medianSeconds float64
	lag                          time.Duration
}

func measureUplink(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	if err := s.writeCrowdFiles(); err != nil {
		return nil, err
	}
	r := s.newResult(t)
	r.Text = uplinkText
	r.Columns = []string{""}
	for _, load := range uplinkLoads {
		r.Columns = append(r.Columns, fmt.Sprintf("%v times the rate: useful, %%", load), "median of those pages, s")
	}
	for _, c := range uplinkCases {
		useful, seconds := make([][]float64, len(uplinkLoads)), make([][]float64, len(uplinkLoads))
		for range s.rounds {
			peaks, err := s.measureFullLinks(ctx, &c)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", c.name, err)
			}
			for i, peak := range peaks {
				useful[i] = append(useful[i], peak.usefulPercent)
				seconds[i] = append(seconds[i], peak.medianSeconds)
			}
		}
		line := []string{c.name}
		for i := range uplinkLoads {
			line = append(line, fmt.Sprintf("%.0f", median(useful[i])), fmt.Sprintf("%.1f", median(seconds[i])))
		}
		r.Rows = append(r.Rows, line)
		fmt.Println(t.name, line)
	}
	return r, nil
}

// measureFullLinks runs all loads side by side, each with a new link and a new server.
func (s *suite) measureFullLinks(ctx context.Context, c *uplinkCase) ([]uplinkFigures, error) {
	defer s.stopProcessesFrom(len(s.processes))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var crowds []*crowd
	for range uplinkLoads {
		l, err := link.New(uplinkProfile)
		if err != nil {
			return nil, err
		}
		defer l.Close()
		limits := fmt.Sprintf("limits: {bandwidth: %vMbit}", uplinkProfile.Mbits)
		config := strings.Replace(networkEdgeConfig, "server: {", "server: {"+limits+", ", 1)
		if _, err := s.startRushedServer(ctx, l, c.server, config); err != nil {
			return nil, err
		}
		crowds = append(crowds, &crowd{host: &l.Near, dial: c.dial, parts: uplinkParts})
	}
	length := uplinkPeak
	if s.short {
		length /= 4
	}
	peaks := make([]uplinkFigures, len(crowds))
	var all sync.WaitGroup
	for i, visitors := range crowds {
		all.Go(func() { peaks[i] = visitors.fillLink(ctx, uplinkLoads[i], length) })
	}
	all.Wait()
	for _, peak := range peaks {
		if peak.lag > visitLagMax && !s.short {
			return nil, fmt.Errorf("a visit began %v late: the machine is too busy", peak.lag)
		}
	}
	return peaks, ctx.Err()
}

// fillLink lets visitors arrive at load times the link's rate.
func (c *crowd) fillLink(ctx context.Context, load float64, length time.Duration) uplinkFigures {
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	pageTime := uplinkProfile.MinTime(0, uplinkPageBytes)
	attempts, lag := c.arrive(ctx, phase{load / pageTime.Seconds(), length})
	var seconds []float64
	for _, a := range attempts {
		end := a.at + a.took
		if a.err == nil && end >= length/2 && end < length {
			seconds = append(seconds, a.took.Seconds())
		}
	}
	if len(seconds) == 0 {
		return uplinkFigures{lag: lag}
	}
	useful := float64(len(seconds)) * pageTime.Seconds() / (length / 2).Seconds()
	return uplinkFigures{usefulPercent: 100 * useful, medianSeconds: median(seconds), lag: lag}
}
