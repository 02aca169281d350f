package main

// visits.go measures whole first visits to a page: how long a browser waits, and what a visit costs the server.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"edgecdn/bench/link"
)

const (
	visitsText = "Milliseconds for a first visit, on a new connection, to a cached page of %d incompressible files and %.1f MB. " +
		"The page is *ready* when Chromium has run its blocking styles and scripts, and *loaded* when it also has the images. " +
		"Chromium finds HTTP/3 through an HTTPS record, and the HTTP/2 rows have `http3: false`. The time for DNS is not counted. " +
		"In the CPU rows, Go clients on 4G links of their own each make one visit after another. " +
		"The links are emulated, with a 100 ms queue: 4G 70 ms, 20 Mbit/s; lossy 100 ms, 20 Mbit/s, 1.5 %% loss; far 200 ms, 100 Mbit/s."
	visitsNote = "The servers of a row have the same kernel settings and an ECDSA certificate. All have BBR, except Caddy, which serves files with quic-go's Reno. " +
		"edge's HTTP/3 starts with a window of 32 packets, which ngtcp2's example server has no option for. That server has one thread and no log. " +
		"CPU omits the kernel's work outside the server's system calls. This flatters HTTP/2, whose acknowledgements the kernel handles. " +
		"The rates show the load, not a server's capacity: clients and emulator take most of the machine."

	nginxVisitsServerBlock = `listen 443 ssl http2; access_log access.log combined buffer=64k flush=1s; open_file_cache max=1000;
location / { proxy_pass https://origin; proxy_cache cache; }`
	viaNgtcp2 = "ngtcp2"
	viaCaddy  = "Caddy"
	// visitsPerVisitor is how often each visitor of a crowd loads the page in one round.
	visitsPerVisitor = 3
)

var mobileLink = link.Profile{RoundTrip: 70 * time.Millisecond, Mbits: 20}

// visitServers are the columns of the table.
var visitServers = []*server{{name: viaEdge}, {name: viaNginx}, {name: viaNgtcp2}, {name: viaCaddy}}

// visitSetup is a way to serve the page, and the servers that edge is compared with.
type visitSetup struct {
	name                    string
	others                  []string
	protocol, initialWindow int
	hostConfig              string // further settings of edge's host
}

var (
	overHTTP3       = visitSetup{name: "HTTP/3", others: []string{viaNgtcp2, viaCaddy}, protocol: 3}
	overHTTP2       = visitSetup{name: "HTTP/2", others: []string{viaNginx}, protocol: 2}
	withLargeWindow = visitSetup{name: "HTTP/2, initcwnd 32", others: []string{viaNginx}, protocol: 2, initialWindow: 32}
)

// visitCase describes the rows that one series of measurements gives.
type visitCase struct {
	name    string
	profile link.Profile
	setups  []visitSetup
	figures []string
	// measure returns the figures of one round.
	measure func(context.Context, *site) ([]float64, error)
}

func visitCases(chromium *browser) (cases []visitCase) {
	crowdSetups := []visitSetup{overHTTP3, overHTTP2}
	setups := slices.Concat(crowdSetups, []visitSetup{withLargeWindow})
	times := []string{"ready", "loaded"}
	cases = []visitCase{{"4G", mobileLink, setups, times, chromium.load}, {"lossy", lossyLink, setups, times, chromium.load}, {"far", farLink, setups, times, chromium.load}}
	for _, visitors := range []int{8, 64} {
		crowd := func(ctx context.Context, w *site) ([]float64, error) { return w.measureCrowd(ctx, visitors) }
		cases = append(cases, visitCase{fmt.Sprint(visitors, " visitors"), mobileLink, crowdSetups, []string{"CPU", "visits/s"}, crowd})
	}
	return cases
}

func measureVisits(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	chromium, err := s.newBrowser()
	if err != nil {
		return nil, err
	}
	assets, size, err := writeSamplePage(s.dir+"/www", noiseImages())
	if err != nil {
		return nil, err
	}
	r := s.newResult(t)
	r.Text = fmt.Sprintf(visitsText, 1+len(assets), float64(size)/1e6)
	r.Columns = (&benchmarkTopic{servers: visitServers}).columns()
	for _, c := range visitCases(chromium) {
		rows := make([][][]string, len(c.figures))
		for _, setup := range c.setups {
			rounds, err := s.compareSites(ctx, &c, setup, assets)
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", c.name, setup.name, err)
			}
			for i, figure := range c.figures {
				row := visitRow(r.Columns, figure+", "+c.name+", "+setup.name, rounds[i])
				rows[i] = append(rows[i], row)
			}
		}
		r.Rows = append(r.Rows, slices.Concat(rows...)...)
	}
	return r, nil
}

// visitRow returns the medians of the rounds of one figure, and edge's ratios. Servers without rounds have empty cells.
func visitRow(columns []string, name string, rounds map[string][]float64) []string {
	row := make([]string, len(columns))
	row[0] = name
	ours := median(rounds[viaEdge])
	format := "%.0f"
	if ours < 100 {
		format = "%.1f"
	}
	for server, values := range rounds {
		row[slices.Index(columns, server)] = fmt.Sprintf(format, median(values))
		if server != viaEdge {
			row[slices.Index(columns, "ratio to "+server)] = fmt.Sprintf("%.2f", ours/median(values))
		}
	}
	return row
}

// compareSites measures edge and the other servers in alternating rounds. For each figure, it returns the values by server.
func (s *suite) compareSites(ctx context.Context, c *visitCase, setup visitSetup, assets []string) ([]map[string][]float64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	profile := c.profile
	profile.Queue, profile.BBR, profile.InitialWindow = 100*time.Millisecond, true, setup.initialWindow
	servers := []*server{{name: viaEdge}}
	for _, name := range setup.others {
		servers = append(servers, &server{name: name})
	}
	sites := map[*server]*site{}
	for _, srv := range servers {
		l, err := link.New(profile)
		if err != nil {
			return nil, err
		}
		defer l.Close()
		defer s.stopProcessesFrom(len(s.processes))
		sites[srv] = &site{server: srv, link: l, protocol: setup.protocol, assets: assets, hostConfig: setup.hostConfig}
		if srv.name == viaNginx { // Debian's has no HTTP/3
			sites[srv].protocol = 2
		}
		if err := s.startSite(ctx, sites[srv]); err != nil {
			return nil, fmt.Errorf("%s: %w", srv.name, err)
		}
	}
	rounds := make([]map[string][]float64, len(c.figures))
	for i := range rounds {
		rounds[i] = map[string][]float64{}
	}
	for turn, srv := range s.runOrder(&benchmarkTopic{servers: servers}) {
		// Each round has its own pattern of loss, which is the same for all servers.
		if err := sites[srv].link.SetDefaultLane(byte(1 + turn/len(servers))); err != nil {
			return nil, err
		}
		values, err := c.measure(ctx, sites[srv])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", srv.name, err)
		}
		fmt.Printf("visits %s, %s, %s: %.1f\n", c.name, setup.name, srv.name, values)
		for i, value := range values {
			rounds[i][srv.name] = append(rounds[i][srv.name], value)
		}
	}
	return rounds, nil
}

// site is a server with the sample page, at the far end of its own link.
type site struct {
	*server
	link     *link.Link
	protocol int
	assets   []string

	hostConfig  string // further settings of edge's host
	nodeConfig  string // further top-level settings of edge
	isEmpty     bool   // the cache is not filled
	isPreloaded bool   // edge's cache is filled by edge preload, and by no visit
}

// startSite starts the site's server and fills its cache, unless that must be empty.
func (s *suite) startSite(ctx context.Context, w *site) (err error) {
	far := &w.link.Far
	forgetVisitors := func() error { return os.WriteFile("/proc/sys/net/ipv4/tcp_no_metrics_save", []byte("1"), 0) }
	if err := errors.Join(far.Do(tuneTCP), far.Do(forgetVisitors), s.startFarOrigin(ctx, far), serveSiteName(ctx, w)); err != nil {
		return err
	}
	if !w.isEmpty {
		defer s.processes[len(s.processes)-1].stop() // without the origin, a miss fails the measurement
	}
	switch w.name {
	case viaEdge, viaEdgeOriginals:
		settings := &networkCase{http3: w.protocol == 3, hostConfig: w.hostConfig, nodeConfig: w.nodeConfig}
		err = s.startEdgeOn(ctx, far, "cache", link.FarAddress, settings)
	case viaNginx:
		err = s.startNginxOn(ctx, far, nginxVisitsServerBlock, "443")
	case viaNgtcp2:
		err = s.startNgtcp2On(ctx, far)
	case viaCaddy:
		err = s.startCaddyOn(ctx, far)
	}
	if err != nil || w.isEmpty {
		return err
	}
	if w.isPreloaded && w.name == viaEdge {
		return s.preload(ctx, w)
	}
	w.process = s.processes[len(s.processes)-1]
	local := newVisitor(ctx, far, nil, link.FarAddress+":443", w.protocol)
	return errors.Join(w.visit(local), w.visit(local))
}

// visit requests the page, then all its assets at once, and disconnects.
func (w *site) visit(v *visitor) error {
	const codings = "Accept-Encoding: gzip, deflate, br, zstd"
	defer v.close()
	v.get(samplePagePath, codings)
	var requests errgroup.Group
	for _, path := range w.assets {
		stream := *v
		requests.Go(func() error { stream.get(path, codings); return stream.err })
	}
	return requests.Wait()
}

// measureCrowd returns the server's CPU time for a visit in milliseconds, and the visits per second.
func (w *site) measureCrowd(ctx context.Context, visitors int) ([]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	cost, err := w.measureCost(func() (int64, error) {
		var crowd errgroup.Group
		for i := range visitors {
			crowd.Go(func() (err error) {
				for range visitsPerVisitor {
					err = errors.Join(err, w.visit(newVisitor(ctx, &w.link.Near, link.LaneAddress(byte(i+1)), link.FarAddress+":443", w.protocol)))
				}
				return err
			})
			<-time.After(1500 * time.Millisecond / time.Duration(visitors)) // spreads the arrivals over the length of a visit
		}
		return int64(visitors * visitsPerVisitor), crowd.Wait()
	})
	return []float64{cost.Microseconds / 1000, cost.Rate}, err
}
