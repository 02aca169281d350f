package origin

// retry_config.go has the settings for retries, hedged requests and load balancing.

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"reflect"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/internal/share"
	"edgecdn/internal/unit"
	"edgecdn/origin/pool"
)

// Retries configures how requests are retried when an endpoint fails.
type Retries struct {
	// Disables retries.
	Off bool `yaml:"off"`
	// Maximum retries per request. `0` disables retries. Default: 2.
	Max *int `yaml:"max"`
	// Status codes that count as an endpoint failure and are retried on another endpoint. With `s3`, the same
	// endpoint is retried. Default: [502, 503, 504], with `s3` also 429 and 500.
	Statuses []int `yaml:"statuses"`
	// Maximum random delay before the first retry. It doubles with each retry; `0s` retries immediately.
	// Default: 25ms.
	Backoff *time.Duration `yaml:"backoff"`
	// Upper limit of the delay between retries. Default: 1s.
	BackoffMax time.Duration `yaml:"backoff_max"`
	// Longest Retry-After delay that edge waits for before a retry. Default: 1s.
	RetryAfterMax time.Duration `yaml:"retry_after_max"`
	// Maximum extra load from retries and hedged requests together, in percent. Retries can exceed this budget if
	// they move a request away from an endpoint that is unreachable or out of service. Default: 20.
	Budget int `yaml:"budget"`
	// Retries and hedged requests allowed per 10 seconds regardless of `budget`. Default: 10.
	BudgetMin int `yaml:"budget_min"`
	// Largest request body that is buffered for retries. `0` buffers none. Default: 64KiB.
	BodyMax *unit.Bytes `yaml:"body_max"`
}

// Hedging configures when a GET or HEAD is also sent to a second endpoint because the first is slow.
type Hedging struct {
	// Sends a second request when the first exceeds the origin's 95th percentile latency.
	Enabled bool `yaml:"enabled"`
	// Minimum wait before a hedged request. Default: 10ms.
	DelayMin time.Duration `yaml:"delay_min"`
}

// Values of Config.Hash.
const (
	hashURL    = "url"
	hashClient = "client"
)

// withPoolDefaults fills in the defaults for the pool, retries and hedging.
func (c Config) withPoolDefaults() Config {
	c.Pool = c.Pool.WithDefaults()
	if c.Pool.Policy == pool.PolicyMaglev {
		c.Hash = cmp.Or(c.Hash, hashURL)
	}
	r := &c.Retries
	if r.Statuses == nil {
		r.Statuses = []int{502, 503, 504}
		if c.S3 != nil { // buckets fail a small share of requests, and expect a retry
			r.Statuses = []int{429, 500, 502, 503, 504}
		}
	}
	r.Max = cmp.Or(r.Max, new(2))
	r.Backoff = cmp.Or(r.Backoff, new(25*time.Millisecond))
	r.BackoffMax = cmp.Or(r.BackoffMax, max(time.Second, *r.Backoff))
	r.RetryAfterMax = cmp.Or(r.RetryAfterMax, time.Second)
	r.Budget = cmp.Or(r.Budget, 20)
	r.BudgetMin = cmp.Or(r.BudgetMin, 10)
	r.BodyMax = cmp.Or(r.BodyMax, new(64*unit.KiB))
	c.Hedging.DelayMin = cmp.Or(c.Hedging.DelayMin, 10*time.Millisecond)
	return c
}

func (c *Config) validatePool(report func(path, problem string)) {
	settings := c.Pool
	settings.Port = c.port()
	settings.Validate(report)
	if settings.Health.Type == pool.HealthUDP {
		report("health.type", "udp is supported only for streams: use http or tcp")
	}
	switch c.Hash {
	case "":
	case hashURL, hashClient:
		if c.Pool.Policy != pool.PolicyMaglev {
			report("hash", "has no effect without policy: maglev")
		}
	default:
		report("hash", fmt.Sprintf("%q is not a valid hash key: use url or client", c.Hash))
	}
	r := &c.Retries
	for i, status := range r.Statuses {
		if status < 400 || status > 599 {
			report(fmt.Sprintf("retries.statuses[%d]", i), fmt.Sprintf("%d is not an error status: use 400 to 599", status))
		}
	}
	for _, n := range []struct {
		path         string
		n, low, high int
	}{
		{"max", *cmp.Or(r.Max, new(0)), 1, 10}, {"budget", r.Budget, 1, 100}, {"budget_min", r.BudgetMin, 1, 10000}, {"body_max", int(*cmp.Or(r.BodyMax, new(unit.Bytes(0)))), 1, 16 << 20},
	} {
		if n.n != 0 && (n.n < n.low || n.n > n.high) {
			report("retries."+n.path, fmt.Sprintf("%d is out of range: use %d to %d", n.n, n.low, n.high))
		}
	}
	backoff := *cmp.Or(r.Backoff, new(time.Duration(0)))
	for _, d := range []struct {
		path  string
		value time.Duration
	}{
		{"retries.backoff", backoff}, {"retries.backoff_max", r.BackoffMax}, {"retries.retry_after_max", r.RetryAfterMax},
		{"hedging.delay_min", c.Hedging.DelayMin},
	} {
		if d.value != 0 && (d.value < time.Millisecond || d.value > time.Minute) {
			report(d.path, fmt.Sprintf("%v is out of range: use 1ms to 1m", d.value))
		}
	}
	if r.BackoffMax != 0 && backoff > r.BackoffMax {
		report("retries.backoff", fmt.Sprintf("%v exceeds backoff_max (%v)", backoff, r.BackoffMax))
	}
}

// port returns the port of the origin's URL, or 0 if the URL is invalid.
func (c *Config) port() int {
	if urlProblem(c.URL) != "" {
		return 0
	}
	u, err := url.Parse(c.URL)
	if err != nil {
		return 0
	}
	return portOf(u)
}

// portOf returns u's port, or the default port of its scheme.
func portOf(u *url.URL) int {
	if n, err := strconv.Atoi(u.Port()); err == nil {
		return n
	}
	if u.Scheme == "https" {
		return 443
	}
	return 80
}

// sameConnSettings reports whether two configurations can share connections: they differ at most in the
// pool, hash, retry, hedging, affinity and lasting settings.
func (c Config) sameConnSettings(other Config) bool {
	for _, cfg := range []*Config{&c, &other} {
		cfg.Pool, cfg.Retries, cfg.Hedging, cfg.Hash = pool.Config{}, Retries{}, Hedging{}, ""
		cfg.Lasting, cfg.Affinity = 0, Affinity{}
	}
	return reflect.DeepEqual(c, other)
}

// clientHash returns a hash of the client's IP address, or of its network for IPv6. It returns 0 if
// there is no valid address.
func clientHash(client clientConn) uint64 {
	if !client.isKnown() {
		return 0
	}
	return share.ClientHash(client.remote.Addr())
}

// stickyHash returns the key for hash: client. All nodes and releases must agree on it, so it hashes the
// text before the port.
func stickyHash(client clientConn) uint64 {
	text := client.remote.AppendTo(make([]byte, 0, 64))
	return xxh3.Hash(text[:max(0, bytes.LastIndexByte(text, ':'))])
}
