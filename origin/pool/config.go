package pool

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	endpointsMax = 256
	weightMax    = 1000
	priorityMax  = 100
	resolversMax = 8
	payloadMax   = 4096
	// readyTimeout is how long requests wait for the first DNS lookup or a first health check.
	readyTimeout = 5 * time.Second
)

// Load balancing policies.
const (
	PolicyEWMA             = "ewma"
	PolicyRoundRobin       = "round-robin"
	PolicyLeastConnections = "least-connections"
	PolicyMaglev           = "maglev"
)

// Types of health checks and of DNS records.
const (
	HealthOff   = "off"
	HealthHTTP  = "http"
	HealthTCP   = "tcp"
	HealthUDP   = "udp"
	DiscoverA   = "a"
	DiscoverSRV = "srv"
)

// Endpoint is one server of the service.
type Endpoint struct {
	// Host and port of the endpoint. The port defaults to that of the origin or stream. An origin's endpoint
	// may be a Unix socket: `unix:/run/app/app.sock`.
	Address string `yaml:"address"`
	// Relative share of traffic among endpoints of the same priority. `0` disables the endpoint. Default:
	// 1.
	Weight *int `yaml:"weight"`
	// Failover order. An endpoint is used only if no endpoint with a lower number is available. Default:
	// 0.
	Priority int `yaml:"priority"`
}

// Discover configures endpoint discovery through DNS.
type Discover struct {
	// DNS name to resolve into endpoints.
	Name string `yaml:"name"`
	// Record type to look up: `a` (A and AAAA) or `srv`. Default: a.
	Type string `yaml:"type"`
	// DNS resolvers to query, as host and port. Default: from `/etc/resolv.conf`.
	Resolvers []string `yaml:"resolvers"`
	// Minimum time between DNS lookups. Default: 1s.
	TTLMin time.Duration `yaml:"ttl_min"`
	// Maximum time between DNS lookups, regardless of the record's TTL. Default: 5m.
	TTLMax time.Duration `yaml:"ttl_max"`
}

func (d Discover) key() string {
	return strings.Join(append([]string{d.Name, d.Type, d.TTLMin.String(), d.TTLMax.String()}, d.Resolvers...), " ")
}

// Health configures active health checks.
type Health struct {
	// Type of active health check: `http`, `tcp`, `udp` (streams only) or `off`. With `off`, only real
	// traffic detects failures. Default: off.
	Type string `yaml:"type"`
	// Separate port for health checks. Checks on this port have no PROXY header. Default: the endpoint's port.
	Port int `yaml:"port"`
	// Path of HTTP health checks. Default: /.
	Path string `yaml:"path"`
	// Host header of HTTP health checks. Default: the origin's host.
	Host string `yaml:"host"`
	// Status codes that count as healthy. Default: 200 to 299.
	Statuses []int `yaml:"statuses"`
	// Text that must appear in the first 64 KiB of the health check response.
	Body string `yaml:"body"`
	// Payload of a TCP or UDP health check: text, or `hex:` followed by hexadecimal digits. Without a payload, a UDP
	// check sends an empty datagram.
	Send string `yaml:"send"`
	// Text or `hex:` bytes that must appear in the first 64 KiB of the reply to a TCP or UDP health check. If this
	// key is unset, no reply is required.
	Expect string `yaml:"expect"`
	// Time between health checks, with 20 % jitter. While no endpoint works, an endpoint that is down is checked
	// again after at most a second. Default: 5s.
	Interval time.Duration `yaml:"interval"`
	// Maximum duration of one health check. Default: 2s.
	Timeout time.Duration `yaml:"timeout"`
	// Consecutive successful checks that mark an endpoint up. Default: 2.
	Rise int `yaml:"rise"`
	// Consecutive failed checks that mark an endpoint down. Default: 3.
	Fall int `yaml:"fall"`
}

func (h Health) key() string { return fmt.Sprintf("%+v", h) }

// Breaker configures the circuit breaker, which pauses traffic to a failing endpoint.
type Breaker struct {
	// Disables the circuit breaker.
	Off bool `yaml:"off"`
	// Consecutive failures that open the circuit breaker. Default: 5.
	Consecutive int `yaml:"consecutive"`
	// Percentage of failed requests within `window` that opens the circuit breaker. Default: 50.
	Ratio int `yaml:"ratio"`
	// Minimum requests within `window` before `ratio` applies. Default: 20.
	Requests int `yaml:"requests"`
	// Period over which the failure ratio is measured. Default: 10s.
	Window time.Duration `yaml:"window"`
	// How long the circuit breaker stays open. The time doubles whenever the breaker reopens. Default: 1s.
	Open time.Duration `yaml:"open"`
	// Maximum time that the circuit breaker stays open. While no endpoint works, the time does not grow, and a
	// failed endpoint is tested at the interval `open`. Default: 30s.
	OpenMax time.Duration `yaml:"open_max"`
	// Concurrent test requests allowed while the circuit breaker is half-open. This many successes close the
	// breaker. Default: 3.
	Trials int `yaml:"trials"`
	// Panic threshold: if more than this percentage of endpoints is unavailable, all endpoints get traffic.
	// Endpoints with weight 0 do not count. Default: 100.
	OpenShare int `yaml:"open_share"`
}

// Config configures a pool.
type Config struct {
	// Servers to balance requests across.
	Endpoints []Endpoint `yaml:"endpoints"`
	// Finds endpoints through DNS.
	Discover Discover `yaml:"discover"`
	// Load balancing policy: `ewma` (by latency), `round-robin`, `least-connections` or `maglev`
	// (consistent hashing). Default: ewma.
	Policy string `yaml:"policy"`
	// Time for a new or recovered endpoint to ramp up to its full share of traffic. `0s` disables the
	// ramp. Default: 10s.
	SlowStart *time.Duration `yaml:"slow_start"`
	// Active health checks of the endpoints.
	Health Health `yaml:"health"`
	// Circuit breaker that stops traffic to a failing endpoint.
	Breaker Breaker `yaml:"breaker"`
	// Maximum requests in flight to the origin. Further requests are queued. Default: 2048.
	Concurrency int `yaml:"concurrency"`
	// Maximum requests waiting in the origin's queue; more get 503. `0` disables queueing. Default: 1024.
	Queue *int `yaml:"queue"`
	// Maximum time that a request waits in the origin's queue before it gets 503. Default: 5s.
	QueueTimeout time.Duration `yaml:"queue_timeout"`
	// Serves visitors before crawlers when the origin is full: a refused client gets a cookie that moves it
	// ahead in the queue. Requires `concurrency`.
	Tickets bool `yaml:"tickets"`

	// Port is the default port for endpoints without one.
	Port int `yaml:"-" json:"-"`
	// Probe holds the health check settings that Health lacks: TLS, the service's Host and the dialer.
	Probe Probe `yaml:"-" json:"-"`
	// Gone is called with the address of each endpoint that leaves the pool.
	Gone func(address string) `yaml:"-" json:"-"`
}

// DefaultConcurrency protects the node. It is far above the capacity of most origins.
const DefaultConcurrency = 2048

// WithDefaults returns the configuration with defaults for unset fields.
func (c Config) WithDefaults() Config {
	c.Endpoints = slices.Clone(c.Endpoints)
	for i := range c.Endpoints {
		c.Endpoints[i].Weight = cmp.Or(c.Endpoints[i].Weight, new(1))
	}
	c.Policy = cmp.Or(c.Policy, PolicyEWMA)
	c.SlowStart = cmp.Or(c.SlowStart, new(10*time.Second))
	if !c.Tickets { // tickets need the real capacity, so Validate reports its absence
		c.Concurrency = cmp.Or(c.Concurrency, DefaultConcurrency)
	}
	c.Queue = cmp.Or(c.Queue, new(1024))
	c.QueueTimeout = cmp.Or(c.QueueTimeout, 5*time.Second)
	d, h, b := &c.Discover, &c.Health, &c.Breaker
	if d.Name != "" {
		d.Type = cmp.Or(d.Type, DiscoverA)
	}
	d.TTLMin = cmp.Or(d.TTLMin, min(time.Second, cmp.Or(d.TTLMax, time.Second)))
	d.TTLMax = cmp.Or(d.TTLMax, max(5*time.Minute, d.TTLMin))
	h.Type = cmp.Or(h.Type, HealthOff)
	if h.Type == HealthHTTP {
		h.Path = cmp.Or(h.Path, "/")
	}
	h.Interval = cmp.Or(h.Interval, 5*time.Second)
	h.Timeout = cmp.Or(h.Timeout, 2*time.Second)
	h.Rise = cmp.Or(h.Rise, 2)
	h.Fall = cmp.Or(h.Fall, 3)
	b.OpenShare = cmp.Or(b.OpenShare, 100)
	if !b.Off {
		b.Consecutive = cmp.Or(b.Consecutive, 5)
		b.Ratio = cmp.Or(b.Ratio, 50)
		b.Requests = cmp.Or(b.Requests, 20)
		b.Window = cmp.Or(b.Window, 10*time.Second)
		b.Open = cmp.Or(b.Open, time.Second)
		b.OpenMax = cmp.Or(b.OpenMax, max(30*time.Second, b.Open))
		b.Trials = cmp.Or(b.Trials, 3)
	}
	return c
}

// Validate calls report for each invalid setting, with its path in this struct.
func (c Config) Validate(report func(path, problem string)) {
	if len(c.Endpoints) > endpointsMax {
		report("endpoints", fmt.Sprintf("too many endpoints (%d): the limit is %d", len(c.Endpoints), endpointsMax))
	}
	seen := map[string]int{}
	for i, e := range c.Endpoints {
		path := func(key string) string { return fmt.Sprintf("endpoints[%d].%s", i, key) }
		if problem := addressProblem(e.Address); problem != "" {
			report(path("address"), problem)
		} else if first, ok := seen[e.withPort(c.Port).Address]; ok {
			report(path("address"), fmt.Sprintf("%q duplicates endpoint %d: increase that endpoint's weight instead", e.Address, first+1))
		} else {
			seen[e.withPort(c.Port).Address] = i
		}
		if e.IsSocket() && c.Health.Port != 0 {
			report("health.port", fmt.Sprintf("cannot be combined with %q, which has no port: remove one", e.Address))
		}
		checkRange(report, path("weight"), valueOrZero(e.Weight), 1, weightMax)
		checkRange(report, path("priority"), e.Priority, 0, priorityMax)
	}
	if !slices.Contains([]string{"", PolicyEWMA, PolicyRoundRobin, PolicyLeastConnections, PolicyMaglev}, c.Policy) {
		report("policy", fmt.Sprintf("%q is not a valid policy: use ewma, round-robin, least-connections or maglev", c.Policy))
	}
	checkDuration(report, "slow_start", valueOrZero(c.SlowStart), time.Millisecond, time.Hour)
	checkRange(report, "concurrency", c.Concurrency, 1, 1<<20)
	checkRange(report, "queue", valueOrZero(c.Queue), 1, 1<<20)
	checkDuration(report, "queue_timeout", c.QueueTimeout, time.Millisecond, 10*time.Minute)
	if c.Tickets && c.Concurrency == 0 {
		report("concurrency", "is missing: tickets requires the number of requests that the origin can work on at once, such as its number of workers")
	} else if c.Tickets && c.Queue != nil && *c.Queue == 0 {
		report("queue", "is 0, but tickets requires a queue: remove one")
	}
	c.Discover.validate(func(path, problem string) { report("discover."+path, problem) })
	c.Health.validate(func(path, problem string) { report("health."+path, problem) })
	c.Breaker.validate(func(path, problem string) { report("breaker."+path, problem) })
}

func (d Discover) validate(report func(path, problem string)) {
	if d.Name == "" {
		if d.Type != "" || len(d.Resolvers) > 0 {
			report("name", "is missing: set the DNS name to look up")
		}
		return
	}
	if strings.ContainsAny(d.Name, ":/@ \\?#\t\r\n") || len(d.Name) > 253 {
		report("name", fmt.Sprintf("%q is not a valid DNS name: omit the scheme and port", d.Name))
	} else if _, err := netip.ParseAddr(d.Name); err == nil {
		report("name", fmt.Sprintf("%q is an IP address: list it under endpoints", d.Name))
	}
	if d.Type != "" && d.Type != DiscoverA && d.Type != DiscoverSRV {
		report("type", fmt.Sprintf("%q is not a valid record type: use a or srv", d.Type))
	}
	if len(d.Resolvers) > resolversMax {
		report("resolvers", fmt.Sprintf("too many resolvers (%d): the limit is %d", len(d.Resolvers), resolversMax))
	}
	for i, r := range d.Resolvers {
		if _, err := netip.ParseAddrPort(r); err != nil {
			report(fmt.Sprintf("resolvers[%d]", i), fmt.Sprintf("%q is not a valid resolver: use an address and port, such as 127.0.0.1:53", r))
		}
	}
	checkDuration(report, "ttl_min", d.TTLMin, 100*time.Millisecond, time.Hour)
	checkDuration(report, "ttl_max", d.TTLMax, 100*time.Millisecond, 24*time.Hour)
	if d.TTLMax != 0 && d.TTLMin > d.TTLMax {
		report("ttl_min", fmt.Sprintf("%v exceeds ttl_max (%v)", d.TTLMin, d.TTLMax))
	}
}

func (h Health) validate(report func(path, problem string)) {
	web := h.Path != "" || h.Host != "" || len(h.Statuses) > 0 || h.Body != ""
	h.validatePayload(report, "send", h.Send)
	h.validatePayload(report, "expect", h.Expect)
	switch h.Type {
	case "", HealthOff:
		if h.Port != 0 {
			report("port", "has no effect without a type: add one, such as type: http")
		}
		if web {
			report("type", "is off, so path, host, statuses and body have no effect: use type: http")
		}
		return
	case HealthTCP, HealthUDP:
		if web {
			report("type", "is "+h.Type+", so path, host, statuses and body have no effect: use type: http, or remove them")
		}
	case HealthHTTP:
	default:
		report("type", fmt.Sprintf("%q is not a valid health check type: use http, tcp, udp or off", h.Type))
	}
	if h.Path != "" && (!strings.HasPrefix(h.Path, "/") || strings.ContainsAny(h.Path, " #\t\r\n")) {
		report("path", fmt.Sprintf("%q is not a valid path: it must start with a slash and contain no space or #", h.Path))
	}
	if strings.ContainsAny(h.Host, "/@ \\?#\t\r\n") {
		report("host", fmt.Sprintf("%q is not a valid host", h.Host))
	}
	for i, status := range h.Statuses {
		if status < 200 || status > 599 {
			report(fmt.Sprintf("statuses[%d]", i), fmt.Sprintf("%d is not a valid status: use 200 to 599", status))
		}
	}
	if len(h.Body) > 1024 {
		report("body", "is longer than 1024 bytes")
	}
	checkDuration(report, "interval", h.Interval, 100*time.Millisecond, time.Hour)
	checkDuration(report, "timeout", h.Timeout, 10*time.Millisecond, 10*time.Minute)
	checkRange(report, "port", h.Port, 1, 65535)
	checkRange(report, "rise", h.Rise, 1, 100)
	checkRange(report, "fall", h.Fall, 1, 100)
}

func (h Health) validatePayload(report func(path, problem string), key, text string) {
	switch b, err := decodePayload(text); {
	case text != "" && h.Type != HealthTCP && h.Type != HealthUDP:
		report(key, "has no effect unless type is tcp or udp")
	case err != nil:
		report(key, `has invalid digits after "hex:": use pairs of hexadecimal digits, such as "hex:00 ff"`)
	case len(b) > payloadMax:
		report(key, fmt.Sprintf("is longer than %d bytes", payloadMax))
	}
}

// decodePayload decodes the text of Health.Send or Health.Expect.
func decodePayload(text string) ([]byte, error) {
	if digits, ok := strings.CutPrefix(text, "hex:"); ok {
		return hex.DecodeString(strings.Join(strings.Fields(digits), ""))
	}
	return []byte(text), nil
}

func (b Breaker) validate(report func(path, problem string)) {
	if b.Off && (b.Consecutive != 0 || b.Ratio != 0 || b.Requests != 0 || b.Window != 0 || b.Open != 0 || b.OpenMax != 0 || b.Trials != 0) {
		report("off", "is true, so the other breaker keys have no effect: remove them, or remove off")
	}
	checkRange(report, "consecutive", b.Consecutive, 1, 10000)
	checkRange(report, "ratio", b.Ratio, 1, 100)
	checkRange(report, "requests", b.Requests, 1, 100000)
	checkDuration(report, "window", b.Window, 100*time.Millisecond, time.Hour)
	checkDuration(report, "open", b.Open, 10*time.Millisecond, time.Hour)
	checkDuration(report, "open_max", b.OpenMax, 10*time.Millisecond, 24*time.Hour)
	if b.OpenMax != 0 && b.Open > b.OpenMax {
		report("open", fmt.Sprintf("%v exceeds open_max (%v)", b.Open, b.OpenMax))
	}
	checkRange(report, "trials", b.Trials, 1, 1000)
	checkRange(report, "open_share", b.OpenShare, 1, 100)
}

// valueOrZero returns *value, or the zero value if value is nil.
func valueOrZero[T any](value *T) (v T) {
	if value != nil {
		v = *value
	}
	return v
}

// checkRange reports a problem if n is out of range. It accepts 0, which is either valid or selects the
// default.
func checkRange(report func(path, problem string), path string, n, low, high int) {
	if n != 0 && (n < low || n > high) {
		report(path, fmt.Sprintf("%d is out of range: use %d to %d", n, low, high))
	}
}

func checkDuration(report func(path, problem string), path string, d, low, high time.Duration) {
	if d != 0 && (d < low || d > high) {
		report(path, fmt.Sprintf("%v is out of range: use %v to %v", d, low, high))
	}
}

// addressProblem returns why text is not a valid address, or "".
func addressProblem(text string) string {
	if text == "" {
		return "is missing: set the host and port, such as 10.0.0.1:8080"
	}
	if path, isSocket := SocketPath(text); isSocket {
		return socketPathProblem(path)
	}
	host, port := splitHostPort(text)
	namesFile := host == "unix" && strings.Trim(port, "0123456789") != ""
	if namesFile || strings.HasPrefix(text, "/") {
		return fmt.Sprintf("%q is not a valid address: a Unix socket needs unix: and an absolute path", text)
	}
	if strings.Contains(text, "/") || host == "" || strings.ContainsAny(host, ":/@ \\?#[]\t\r\n") && !isIP(host) {
		return fmt.Sprintf("%q is not a valid address: use a host and port, such as 10.0.0.1:8080 or [2001:db8::1]:8080", text)
	}
	if port != "" || strings.HasSuffix(text, ":") {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return fmt.Sprintf("%q is not a valid port: use 1 to 65535", port)
		}
	}
	return ""
}

func isIP(host string) bool { _, err := netip.ParseAddr(host); return err == nil }

// splitHostPort is like net.SplitHostPort, but the port is optional.
func splitHostPort(address string) (host, port string) {
	if isIP(address) { // an IPv6 address without brackets
		return address, ""
	}
	if host, port, err := net.SplitHostPort(address); err == nil {
		return host, port
	}
	return strings.TrimSuffix(strings.TrimPrefix(address, "["), "]"), ""
}

// HasPort reports whether the endpoint's address names a port.
func (e Endpoint) HasPort() bool {
	_, port := splitHostPort(e.Address)
	return port != ""
}

// withPort returns the endpoint with the default port and weight filled in.
func (e Endpoint) withPort(port int) Endpoint {
	e.Weight = cmp.Or(e.Weight, new(1))
	if e.IsSocket() {
		return e
	}
	host, own := splitHostPort(e.Address)
	if own == "" {
		own = strconv.Itoa(port)
	}
	e.Address = net.JoinHostPort(strings.ToLower(host), own)
	return e
}
