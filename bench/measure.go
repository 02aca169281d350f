package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"
)

// benchmarkTopic is one benchmark: it compares edge with other servers under one kind of load. Each
// topic produces one table and one results file.
type benchmarkTopic struct {
	name, title, description string
	note                     string          // explains the table; contains no measured figures
	servers                  []*server       // edge first; the ratios compare it with each of the others
	extraServers             []serverStarter // start additional servers that run only for this topic
	rows                     []row
	prepare                  func(ctx context.Context, s *suite, to *server, r *row) error
	load                     loadFunc
	// customMeasure, if set, replaces the standard measurement of CPU time per request.
	customMeasure func(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error)
}

// serverStarter starts a server.
type serverStarter func(context.Context) (*server, error)

// row describes the requests and connections for one row of a table.
type row struct {
	name        string
	paths       []string // requested in rotation
	bodyBytes   int64    // expected body size; 0 disables the check
	connections int
	streams     int // concurrent streams per HTTP/2 or HTTP/3 connection
	resumeTLS   bool
	postQuantum bool   // the client offers X25519MLKEM768 as well as X25519
	uniqueURLs  bool   // each request has a new URL
	postBody    string // if set, wrk sends it in a POST
	// Only h2loadEach uses these fields.
	plainHTTP bool   // HTTP/1.1 without TLS, instead of HTTP/2
	header    string // a further request header
	status    int    // of all responses; 0 means 200
}

func (r *row) method() string {
	if r.postBody != "" {
		return http.MethodPost
	}
	return http.MethodGet
}

// loadFunc sends requests for about d and returns the number of complete responses.
type loadFunc func(ctx context.Context, s *suite, to *server, r *row, d time.Duration) (int64, error)

// sample is the result of one round for one server.
type sample struct {
	Microseconds float64 `json:"us_per_request"` // server CPU time per request
	Rate         float64 `json:"requests_per_second"`
}

// newResult returns a result for t with its metadata set and no rows.
func (s *suite) newResult(t *benchmarkTopic) *result {
	return &result{
		Topic: t.name, Title: t.title, Note: t.note,
		Date:    time.Now().UTC().Format(time.DateOnly),
		Command: fmt.Sprintf("go run ./bench -topics %s -rounds %d -duration %v -warmup %v", t.name, s.rounds, s.duration, s.warmup),
		Machine: describeMachine(), Versions: s.versions, Samples: map[string][]sample{},
	}
}

// measure runs the topic's custom measurement, or else measures each row with the servers alternating.
func (s *suite) measure(ctx context.Context, t *benchmarkTopic) (*result, error) {
	if t.customMeasure != nil {
		return t.customMeasure(ctx, s, t)
	}
	r := s.newResult(t)
	r.Text = fmt.Sprintf("%s CPU in µs per request.", t.description)
	r.Columns = append(t.columns(), "edge, requests/s")
	for i := range t.rows {
		if err := s.measureRow(ctx, t, &t.rows[i], r); err != nil {
			return nil, fmt.Errorf("%s: %w", t.rows[i].name, err)
		}
	}
	return r, nil
}

func (s *suite) measureRow(ctx context.Context, t *benchmarkTopic, spec *row, r *result) error {
	for _, srv := range t.servers {
		if err := t.prepare(ctx, s, srv, spec); err != nil {
			return err
		}
	}
	for _, srv := range s.runOrder(t) {
		got, err := s.sample(ctx, t, srv, spec)
		if err != nil {
			return err
		}
		key := spec.name + " " + srv.name
		r.Samples[key] = append(r.Samples[key], got)
	}
	var cost []float64
	var rate float64
	for i, srv := range t.servers {
		us, rps := medians(r.Samples[spec.name+" "+srv.name])
		if cost = append(cost, us); i == 0 {
			rate = rps
		}
	}
	r.Rows = append(r.Rows, append(formatRow(spec.name, "%.1f", cost), fmt.Sprintf("%.0f", rate)))
	fmt.Println(t.name, strings.Join(r.Rows[len(r.Rows)-1], "  "))
	return nil
}

// runOrder lists each server once per round. The order reverses after each round, so that no server
// always goes first.
func (s *suite) runOrder(t *benchmarkTopic) []*server {
	var all []*server
	servers := slices.Clone(t.servers)
	for range s.rounds {
		all = append(all, servers...)
		slices.Reverse(servers)
	}
	return all
}

func (t *benchmarkTopic) columns() []string {
	columns := []string{""}
	for _, srv := range t.servers {
		columns = append(columns, srv.name)
	}
	for _, other := range t.servers[1:] {
		columns = append(columns, "ratio to "+other.name)
	}
	return columns
}

// formatRow returns a table row that matches benchmarkTopic.columns: the name, each server's value, and
// the ratios of the first value to the others.
func formatRow(name, format string, values []float64) []string {
	line := []string{name}
	for _, value := range values {
		line = append(line, fmt.Sprintf(format, value))
	}
	for _, other := range values[1:] {
		line = append(line, fmt.Sprintf("%.2f", values[0]/other))
	}
	return line
}

// compare calls round for each server in every round, and adds a row of medians to r for each name.
// round returns one value per name.
func (s *suite) compare(t *benchmarkTopic, r *result, names []string, round func(*server) ([]float64, error)) error {
	values := map[string][]float64{}
	for _, srv := range s.runOrder(t) {
		got, err := round(srv)
		if err != nil {
			return fmt.Errorf("%s: %w", srv.name, err)
		}
		fmt.Printf("%s %s %.0f\n", t.name, srv.name, got)
		for i, name := range names {
			values[name+srv.name] = append(values[name+srv.name], got[i])
		}
	}
	r.Columns = t.columns()
	for _, name := range names {
		var line []float64
		for _, srv := range t.servers {
			line = append(line, median(values[name+srv.name]))
		}
		r.Rows = append(r.Rows, formatRow(name, "%.0f", line))
	}
	return nil
}

// sample warms up a server and measures one round.
func (s *suite) sample(ctx context.Context, t *benchmarkTopic, srv *server, spec *row) (sample, error) {
	if _, err := t.load(ctx, s, srv, spec, s.warmup); err != nil {
		return sample{}, err
	}
	return srv.measureCost(func() (int64, error) { return t.load(ctx, s, srv, spec, s.duration) })
}

// measureCost runs load, which returns a request count, and returns the server's CPU time per request
// and the request rate.
func (srv *server) measureCost(load func() (int64, error)) (sample, error) {
	before, err := srv.cpu()
	if err != nil {
		return sample{}, err
	}
	started := time.Now()
	n, err := load()
	if err != nil {
		return sample{}, err
	}
	took := time.Since(started)
	after, err := srv.cpu()
	if err != nil {
		return sample{}, err
	}
	if n == 0 {
		return sample{}, fmt.Errorf("%s answered nothing", srv.name)
	}
	return sample{float64((after - before).Microseconds()) / float64(n), float64(n) / took.Seconds()}, nil
}

func medians(samples []sample) (us, rate float64) {
	var costs, rates []float64
	for _, s := range samples {
		costs, rates = append(costs, s.Microseconds), append(rates, s.Rate)
	}
	return median(costs), median(rates)
}

// median sorts values, which must not be empty, and returns their median.
func median(values []float64) float64 {
	slices.Sort(values)
	mid := len(values) / 2
	if len(values)%2 == 0 {
		return (values[mid-1] + values[mid]) / 2
	}
	return values[mid]
}

// describeMachine returns a one-line description of the hardware, kernel and Go version.
func describeMachine() string {
	model := "unknown processor"
	if text, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.SplitSeq(string(text), "\n") {
			if name, ok := strings.CutPrefix(line, "model name"); ok {
				model = strings.TrimSpace(strings.TrimLeft(name, "\t :"))
				break
			}
		}
	}
	kernel, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		kernel = []byte("unknown")
	}
	return fmt.Sprintf("%s, %d cores, Linux %s, %s; clients on the same machine", model, runtime.NumCPU(), strings.TrimSpace(string(kernel)), runtime.Version())
}
