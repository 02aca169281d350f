package view

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"
)

const (
	endpointsShown = 200
	sparkSeconds   = 5 // in each point of a node's own plot
)

// OverviewQuery asks for the optional parts of an Overview.
type OverviewQuery struct {
	Lists []string // of ListNames
	Host  string   // restricts the lists; "" for all
	// ByNode adds each node's view of each endpoint.
	ByNode bool
}

// Overview is the cluster at one instant. Rates are of the last ten seconds; totals,
// ratios and latencies of the last five minutes.
type Overview struct {
	Time         time.Time `json:"time"`
	Problems     []Problem `json:"problems"`
	Rate         float64   `json:"requests_per_second"`
	ByteRate     float64   `json:"bytes_per_second"`
	Requests     uint64    `json:"requests"`
	HitRatio     float64   `json:"hit_ratio"`
	ByteHitRatio float64   `json:"byte_hit_ratio"`
	Errors       uint64    `json:"errors_last_minute"`
	Connections  int64     `json:"connections"`
	// Series has the requests of each second by kind, the newest last.
	Series map[string][]uint64 `json:"series"`
	// ErrorSeries has the 5xx responses among Series, by kind. It omits hits, and kinds without errors.
	ErrorSeries   map[string][]uint64 `json:"error_series,omitempty"`
	LatencyBounds []float64           `json:"latency_bounds_ms"`
	HitLatency    Latency             `json:"hit_latency"`
	FetchLatency  Latency             `json:"fetch_latency"`
	Nodes         []Node              `json:"nodes"`
	Hosts         []Host              `json:"hosts"`
	Endpoints     []Endpoint          `json:"endpoints"`
	Top           map[string][]Row    `json:"top,omitempty"`
}

// Latency is how long responses took.
type Latency struct {
	Buckets Histogram `json:"buckets"`
	P50     float64   `json:"p50_ms"`
	P99     float64   `json:"p99_ms"`
}

// Node is a member and, unless it is missing, its traffic and state.
type Node struct {
	Member
	Rate     float64 `json:"requests_per_second"`
	ByteRate float64 `json:"bytes_per_second"`
	HitRatio float64 `json:"hit_ratio"`
	// CPU is the number of cores that it keeps busy.
	CPU float64 `json:"cpu"`
	// HostsHash identifies its hosts configuration, which the drift warning compares.
	HostsHash string `json:"hosts_hash,omitempty"`
	// Series has its requests in steps of five seconds.
	Series    []uint64   `json:"series,omitempty"`
	State     *State     `json:"state,omitempty"`
	Endpoints []Endpoint `json:"endpoints,omitempty"`
}

// State is what a node says of itself.
type State struct {
	Phase        string        `json:"phase"`
	Version      string        `json:"version"`
	Started      time.Time     `json:"started"`
	ConfigHash   string        `json:"config_hash"`
	ConfigLoaded time.Time     `json:"config_loaded"`
	Connections  int64         `json:"connections"`
	Memory       Tier          `json:"memory"`
	Disk         Tier          `json:"disk"`
	Certificates []Certificate `json:"certificates,omitempty"`
}

// Tier is how full a tier of the store is.
type Tier struct {
	Objects   int64 `json:"objects"`
	Bytes     int64 `json:"bytes"`
	BytesMax  int64 `json:"bytes_max"`
	Evictions int64 `json:"evictions"`
}

// Certificate is one that clients are shown.
type Certificate struct {
	Name    string    `json:"name"`
	Expires time.Time `json:"expires"`
}

// Endpoint is an address of an origin, as one node sees it or as all do.
type Endpoint struct {
	Origin  string `json:"origin"`
	Address string `json:"address"`
	// Nodes is how many nodes know it, Down on how many it fails, Error why.
	Nodes     int     `json:"nodes"`
	Down      int     `json:"down"`
	Error     string  `json:"error,omitempty"`
	Active    int     `json:"active"`
	Requests  uint64  `json:"requests"`
	Failures  uint64  `json:"failures"`
	LatencyMS float64 `json:"latency_ms"`
	// Of one node only, as in GET /v1/origins.
	Health  string  `json:"health,omitempty"`
	Breaker string  `json:"breaker,omitempty"`
	Share   float64 `json:"share,omitempty"`
}

// Overview queries all nodes and adds up their answers.
func (v *View) Overview(ctx context.Context, q OverviewQuery) *Overview {
	responses := v.queryNodes(ctx, v.cfg.Members(), &query{Problems: true, Overview: &q})
	o := &Overview{Time: time.Now().UTC().Truncate(time.Second), Problems: problemsOf(responses), Series: map[string][]uint64{}, ErrorSeries: map[string][]uint64{}, Top: map[string][]Row{}}
	var bytes, originBytes uint64
	for _, a := range responses {
		node := Node{Member: a.Member}
		if t := a.Traffic; t != nil && a.State != nil {
			node = a.node(q.ByNode)
			if digest := a.HostsVersion.Digest; digest != "" && v.cfg.Fingerprint != nil {
				node.HostsHash = v.cfg.Fingerprint(digest)
			}
			o.add(&a)
			bytes, originBytes = bytes+t.Bytes, originBytes+t.OriginBytes
		}
		o.Nodes = append(o.Nodes, node)
	}
	all, failed := v.sumSeries(responses, o.Time)
	for k, name := range kindNames {
		o.Series[name] = all[k][:]
		if sum(failed[k][:]) > 0 {
			o.ErrorSeries[name] = failed[k][:]
		}
	}
	o.Requests, o.HitRatio, o.ByteHitRatio = all.total(0, historySeconds), all.hitRatio(), ratio(bytes-min(bytes, originBytes), bytes)
	for _, bound := range v.cfg.LatencyBounds {
		o.LatencyBounds = append(o.LatencyBounds, millis(bound))
	}
	for _, l := range []*Latency{&o.HitLatency, &o.FetchLatency} {
		l.P50, l.P99 = l.Buckets.quantile(.5, o.LatencyBounds), l.Buckets.quantile(.99, o.LatencyBounds)
	}
	o.Hosts, o.Endpoints = mergeHosts(o.Hosts), mergeEndpoints(o.Endpoints)
	for name, rows := range o.Top {
		o.Top[name] = mergeRows(rows)
	}
	return o
}

func (a *response) node(withEndpoints bool) Node {
	t := a.Traffic
	n := Node{Member: a.Member, Rate: t.Rate, ByteRate: t.ByteRate, HitRatio: t.Series.hitRatio(), CPU: t.CPU, State: a.State}
	for i := 0; i < historySeconds; i += sparkSeconds {
		n.Series = append(n.Series, t.Series.total(i, i+sparkSeconds))
	}
	if withEndpoints {
		n.Endpoints = a.Endpoints
	}
	return n
}

func (o *Overview) add(a *response) {
	t := a.Traffic
	o.Rate += t.Rate
	o.ByteRate += t.ByteRate
	o.Errors += t.Errors
	o.Connections += a.State.Connections
	addTo(o.HitLatency.Buckets[:], t.HitLatency[:])
	addTo(o.FetchLatency.Buckets[:], t.FetchLatency[:])
	o.Hosts = append(o.Hosts, t.Hosts...)
	o.Endpoints = append(o.Endpoints, a.Endpoints...)
	for name, rows := range a.Top {
		o.Top[name] = append(o.Top[name], rows...)
	}
}

// pastSeries is a node's latest answer.
type pastSeries struct {
	requests, failed *series
	at               time.Time
}

// sumSeries aligns the nodes by their newest second, so their clocks need not agree.
func (v *View) sumSeries(responses []response, now time.Time) (all, failed *series) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, a := range responses {
		if a.Traffic != nil {
			v.lastSeen[a.Name] = pastSeries{&a.Traffic.Series, &a.Traffic.ErrorSeries, now}
		}
	}
	maps.DeleteFunc(v.lastSeen, func(_ string, p pastSeries) bool { return now.Sub(p.at) >= historySeconds*time.Second })
	all, failed = new(series), new(series)
	for _, past := range v.lastSeen {
		age := max(0, now.Sub(past.at)/time.Second)
		for k := range all {
			addTo(all[k][:], past.requests[k][age:])
			addTo(failed[k][:], past.failed[k][age:])
		}
	}
	return all, failed
}

func mergeEndpoints(all []Endpoint) []Endpoint {
	all = mergeBy(all, func(e *Endpoint) string { return e.Origin + " " + e.Address }, func(sum, e *Endpoint) {
		sum.LatencyMS = mean(sum.LatencyMS, float64(sum.Requests), e.LatencyMS, float64(e.Requests))
		sum.Nodes, sum.Down, sum.Error = sum.Nodes+e.Nodes, sum.Down+e.Down, cmp.Or(sum.Error, e.Error)
		sum.Active, sum.Requests, sum.Failures = sum.Active+e.Active, sum.Requests+e.Requests, sum.Failures+e.Failures
		sum.Health, sum.Breaker, sum.Share = "", "", 0
	})
	slices.SortStableFunc(all, func(a, b Endpoint) int { return cmp.Compare(a.Origin, b.Origin) })
	return first(all, endpointsShown)
}
