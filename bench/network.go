package main

// network.go measures delivery times over links with delay and loss.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"edgecdn/bench/link"
)

// The columns of the table.
const (
	viaEdge             = "edge"
	viaNginx            = "nginx"
	noCache             = "no cache"
	physicalLimitColumn = "limit"
)

const networkText = "Milliseconds to the last byte. Visitors use HTTP/2, or HTTP/1.1 in the origin rows. An emulator delays and drops packets between two network namespaces, with a 100 ms queue. " +
	"Links: slow 100 ms, 5 Mbit/s; lossy 100 ms, 20 Mbit/s, 1.5 % loss; far 200 ms, 100 Mbit/s; origin (behind the cache) 150 ms, 200 Mbit/s. " +
	"The limit counts only round trips and rate, and text as compressed by gzip -9. nginx uses gzip, BBR towards visitors, HTTP/1.1 towards the origin, and no shield; it ignores the Priority header. " +
	"Lossy rows are medians of 15 trials, the urgent row of 3, and the second viewer and the small miss of 5; the others are single runs. Some runs of the second viewer take two to three times as long, because the origin's Cubic leaves slow start early " +
	"(`TcpExtTCPHystartDelayCwnd` rises there). With BBR on the origin, six of six runs were fast."

var (
	slowLink   = link.Profile{RoundTrip: 100 * time.Millisecond, Mbits: 5}
	lossyLink  = link.Profile{RoundTrip: 100 * time.Millisecond, Mbits: 20, Loss: 0.015}
	farLink    = link.Profile{RoundTrip: 200 * time.Millisecond, Mbits: 100}
	originLink = link.Profile{RoundTrip: 150 * time.Millisecond, Mbits: 200}
)

// networkCase describes a row of the table. The visitor is on the near host, and the origin on the far
// host.
type networkCase struct {
	name             string
	profile          link.Profile
	minTime          time.Duration // the minimum time, given only round trips and bandwidth
	referenceColumn  string        // the column that the ratio refers to
	cacheNearVisitor bool          // the link is between cache and origin, not between visitor and cache
	shield           bool          // a second edge runs beside the origin
	originConfig     string        // extra origin settings, used if cacheNearVisitor is set
	hostConfig       string        // extra settings of edge's host
	nodeConfig       string        // extra top-level settings of edge
	http3            bool          // the visitor uses HTTP/3, but only with edge
	cachedPaths      []string
	trials           int // simultaneous visitors, each on a lane of its own
	runs             int // repetitions, each with a new link and new servers
	visit            func(*visitor) time.Duration
}

// networkCases returns the rows. textBytes is the compressed size of app.js.
func networkCases(textBytes int64) []networkCase {
	get := func(path string, headers ...string) func(*visitor) time.Duration {
		return func(v *visitor) time.Duration { return v.get(path, headers...) }
	}
	upload := func(size int) func(*visitor) time.Duration {
		return withBackgroundDownloads(0, "", 0, 0, func(v *visitor) time.Duration { return v.send(http.MethodPost, "/upload", make([]byte, size)) })
	}
	cached := []string{"/20kB", "/1MB"}
	return []networkCase{
		{name: "urgent 20 kB behind images, slow", profile: slowLink, minTime: slowLink.MinTime(1, 20e3), referenceColumn: physicalLimitColumn, cachedPaths: cached, trials: 3,
			visit: withBackgroundDownloads(8, "/1MB", 0, 1500*time.Millisecond, get("/20kB", "Priority: u=0"))},
		{name: "1 MB, lossy", profile: lossyLink, minTime: lossyLink.MinTime(2, 1e6), referenceColumn: viaNginx, cachedPaths: cached, trials: 15, visit: get("/1MB")},
		{name: "1 MB, lossy, edge over HTTP/3", profile: lossyLink, minTime: lossyLink.MinTime(2, 1e6), referenceColumn: viaNginx, http3: true, cachedPaths: cached, trials: 15, visit: get("/1MB")},
		{name: "first visitor of 500 kB of text, slow", profile: slowLink, minTime: slowLink.MinTime(2, textBytes), referenceColumn: viaNginx, visit: get("/app.js", "Accept-Encoding: gzip, br")},
		{name: "20 MB upload, far", profile: farLink, minTime: farLink.MinTime(1, 20e6), referenceColumn: viaNginx, visit: upload(20e6)},
		{name: "20 MB upload, far, edge over HTTP/3", profile: farLink, minTime: farLink.MinTime(1, 20e6), referenceColumn: viaNginx, http3: true, visit: upload(20e6)},
		{name: "second viewer, 20 MB uncached, origin", profile: originLink, minTime: originLink.MinTime(1, 20e6), referenceColumn: noCache, cacheNearVisitor: true, originConfig: ", protocol: http/1.1", runs: 5,
			visit: withBackgroundDownloads(1, "/100MB", 100*time.Millisecond, 3*time.Second, get("/100MB", "Range: bytes=70000000-89999999"))},
		{name: "100 MB through a shield, origin", profile: originLink, minTime: originLink.MinTime(1, 100e6), referenceColumn: noCache, cacheNearVisitor: true, shield: true,
			visit: withBackgroundDownloads(0, "", 0, 0, get("/100MB"))},
		{name: "1 kB miss during 4 downloads, HTTP/2 origin", profile: originLink, minTime: originLink.MinTime(1, 1e3), referenceColumn: viaNginx, cacheNearVisitor: true,
			visit: withBackgroundDownloads(4, "/100MB?{n}", 0, 2*time.Second, timeSmallMisses)},
		{name: "5 MB upload, HTTP/2 origin", profile: originLink, minTime: originLink.MinTime(1, 5e6), referenceColumn: viaNginx, cacheNearVisitor: true, visit: upload(5e6)},
	}
}

// timeSmallMisses returns the median time of five consecutive small misses.
func timeSmallMisses(v *visitor) time.Duration {
	times := make([]time.Duration, 5)
	for i := range times {
		times[i] = v.get(fmt.Sprint("/1kB?", i))
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// withBackgroundDownloads wraps visit. The result warms up the connection, starts n downloads of path,
// waits for delay and then calls visit. {n} in path is replaced by the index of the download.
func withBackgroundDownloads(n int, path string, pause, delay time.Duration, visit func(*visitor) time.Duration) func(*visitor) time.Duration {
	return func(v *visitor) time.Duration {
		v.get("/1kB")
		var downloads errgroup.Group
		for i := range n {
			url := strings.ReplaceAll(path, "{n}", strconv.Itoa(i))
			downloads.Go(func() error { return v.startDownload(url, pause, "Priority: u=4, i") })
		}
		<-time.After(delay)
		took := visit(v)
		v.err = errors.Join(v.err, downloads.Wait())
		return took
	}
}

func measureNetwork(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	textBytes, err := s.writeNetworkFiles()
	if err != nil {
		return nil, err
	}
	r, columns := s.newResult(t), []string{viaEdge, viaNginx, noCache, physicalLimitColumn}
	r.Text, r.Columns = networkText, slices.Concat([]string{"case, link"}, columns, []string{"ratio", "to"})
	for _, c := range networkCases(textBytes) {
		line, ms := []string{c.name}, map[string]float64{physicalLimitColumn: c.minTime.Seconds() * 1000}
		for _, column := range columns {
			if column != physicalLimitColumn && (column != noCache || c.cacheNearVisitor) {
				if ms[column], err = s.measureRuns(ctx, &c, column); err != nil {
					return nil, fmt.Errorf("%s: %s: %w", c.name, column, err)
				}
			}
			if line = append(line, ""); ms[column] > 0 {
				line[len(line)-1] = fmt.Sprintf("%.0f", ms[column])
			}
		}
		r.Rows = append(r.Rows, append(line, fmt.Sprintf("%.2f", ms[viaEdge]/ms[c.referenceColumn]), c.referenceColumn))
		fmt.Println(t.name, r.Rows[len(r.Rows)-1])
	}
	return r, nil
}

// measureRuns returns the median time of a case's runs in milliseconds.
func (s *suite) measureRuns(ctx context.Context, c *networkCase, column string) (float64, error) {
	var times []float64
	for range max(c.runs, 1) {
		ms, err := s.measureDelivery(ctx, c, column)
		if err != nil {
			return 0, err
		}
		times = append(times, ms)
	}
	return median(times), nil
}

// measureDelivery measures one column of a case on a new link with new servers. It returns the median
// time in milliseconds.
func (s *suite) measureDelivery(ctx context.Context, c *networkCase, column string) (float64, error) {
	profile := c.profile
	profile.Queue, profile.BBR = 100*time.Millisecond, column == viaNginx && !c.cacheNearVisitor
	l, err := link.New(profile)
	if err != nil {
		return 0, err
	}
	defer l.Close()
	defer s.stopProcessesFrom(len(s.processes))
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	address, err := s.startNetworkServers(ctx, l, c, column)
	if err != nil {
		return 0, err
	}
	local := newVisitor(ctx, &l.Far, nil, address, 1)
	for _, path := range slices.Repeat(c.cachedPaths, 2) {
		local.get(path)
	}
	protocol := 2
	if c.cacheNearVisitor {
		protocol = 1 // a connection for each viewer
	} else if c.http3 && column == viaEdge {
		protocol = 3
	}
	var trials errgroup.Group
	ms := make([]float64, max(c.trials, 1))
	for i := range ms {
		trials.Go(func() error {
			v := newVisitor(ctx, &l.Near, link.LaneAddress(byte(i+1)), address, protocol)
			ms[i] = c.visit(v).Seconds() * 1000
			return v.err
		})
	}
	err = errors.Join(local.err, trials.Wait())
	return median(ms), err
}

// startNetworkServers starts the servers for one column of a case, and returns the address that
// visitors connect to.
func (s *suite) startNetworkServers(ctx context.Context, l *link.Link, c *networkCase, column string) (string, error) {
	if err := errors.Join(l.Near.Do(tuneTCP), l.Far.Do(tuneTCP), s.startFarOrigin(ctx, &l.Far)); err != nil || column == noCache {
		return farOriginAddr, err
	}
	host, address := &l.Far, link.FarAddress
	if c.cacheNearVisitor {
		host, address = &l.Near, link.NearAddress
	}
	if column == viaNginx {
		return address + ":443", s.startNginxOn(ctx, host, nginxCacheServerBlock, "443")
	}
	if c.shield {
		if err := s.startEdgeOn(ctx, &l.Far, "far", link.FarAddress, c); err != nil {
			return "", err
		}
	}
	if err := s.startEdgeOn(ctx, host, "cache", address, c); err != nil || !c.shield {
		return address + ":443", err
	}
	return address + ":443", awaitShield(newVisitor(ctx, host, nil, address+":443", 1))
}

// awaitShield waits until misses go through the shield. Earlier misses would silently go straight to
// the origin.
func awaitShield(v *visitor) error {
	for i, consecutive := 0, 0; consecutive < 10; i++ {
		if v.get(fmt.Sprint("/1kB?shield=", i)); v.err != nil {
			return fmt.Errorf("wait for the shield: %w", v.err)
		}
		if consecutive++; !strings.Contains(v.cacheStatus, "detail=peer") {
			consecutive = 0
		}
	}
	return nil
}
