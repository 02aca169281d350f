package stream

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"edgecdn/internal/authority"
	"edgecdn/internal/listen"
	"edgecdn/internal/proxyproto"
	"edgecdn/origin/pool"
	"edgecdn/request/route"
)

// Config configures one stream: its listeners, and the endpoints that it forwards to.
type Config struct {
	// TCP addresses to listen on. `:25` covers IPv4 and IPv6.
	Listen []string `yaml:"listen"`
	// UDP addresses to listen on, such as `:53`.
	UDP []string `yaml:"udp"`
	// Takes over TLS connections on `server.https` by SNI: `db.example.com`, `*.example.com`, or `*` for
	// all names that no host serves.
	Names []string `yaml:"names"`
	// Terminates TLS with the certificates in `server.tls`. Endpoints receive plain TCP.
	TLS bool `yaml:"tls"`
	// Application protocols (ALPN) to offer when `tls` is enabled.
	ALPN []string `yaml:"alpn"`
	// Servers to balance sessions across. The port defaults to the listener's, or to 443 if the stream has
	// only `names`.
	Endpoints []pool.Endpoint `yaml:"endpoints"`
	// Finds endpoints through DNS.
	Discover pool.Discover `yaml:"discover"`
	// Load balancing policy: `least-connections`, `round-robin`, `maglev` (by client address) or `ewma`.
	// Default: `least-connections`, or `round-robin` with `spread: packet`.
	Policy string `yaml:"policy"`
	// Time for a new or recovered endpoint to ramp up to its full share of sessions. Default: `10s`, or
	// `0s` with `maglev`.
	SlowStart *time.Duration `yaml:"slow_start"`
	// Active health checks of the endpoints.
	Health pool.Health `yaml:"health"`
	// Circuit breaker that stops new sessions to a failing endpoint.
	Breaker pool.Breaker `yaml:"breaker"`
	// What happens to open TCP sessions when health checks mark their endpoint down: `keep` or `close`.
	// Default: keep.
	OnDown string `yaml:"on_down"`
	// Sends the client's address in a PROXY protocol header: `v1` or `v2`. UDP requires `v2` and adds the
	// header to every datagram.
	ProxyProtocol string `yaml:"proxy_protocol"`
	// Networks of trusted proxies in front of `listen`. Their connections must start with a PROXY header.
	ProxyTrust []string `yaml:"proxy_trust"`
	// Restricts which clients may open a session.
	Access Access `yaml:"access"`
	// Reply datagrams expected per client datagram; the session ends when all have arrived. Use 1 for DNS
	// and 0 for syslog. Default: unlimited.
	Answers *int `yaml:"answers"`
	// Whether a UDP endpoint is chosen per `session` or per `packet`. Default: session.
	Spread string `yaml:"spread"`
	// Keeps a QUIC connection on its endpoint when NAT changes the client's address.
	QUIC bool `yaml:"quic"`
	// Maximum time to connect to a TCP endpoint. Default: 5s.
	DialTimeout time.Duration `yaml:"dial_timeout"`
	// Maximum wait for a UDP reply if `answers` is 1 or more, or after the endpoint was removed. Default:
	// 5s.
	AnswerTimeout time.Duration `yaml:"answer_timeout"`
	// Closes a session after this long without traffic in either direction. Default: `10m` for TCP, `1m`
	// for UDP.
	Idle time.Duration `yaml:"idle"`
	// Maximum age of a session. `0s` means unlimited. Default: 0s.
	Lifetime time.Duration `yaml:"lifetime"`
	// How long a session may continue after its endpoint, listener, name or stream is removed. Default:
	// 1h.
	Drain *time.Duration `yaml:"drain"`
	// Limits of this stream, for TCP and UDP combined.
	Limits Limits `yaml:"limits"`
	// Logs a line in the event log when each session ends.
	Log bool `yaml:"log"`
}

// Access restricts which clients may open a session.
type Access struct {
	// The only client addresses and networks that may open a session. Default: all.
	Allow []string `yaml:"allow"`
	// Client addresses and networks to refuse, even if `allow` lists them.
	Deny []string `yaml:"deny"`
}

// Limits caps the resources that clients can use. A network is an IPv4 /24 or an IPv6 /64.
type Limits struct {
	// Maximum open sessions. Default: 10000.
	Sessions int `yaml:"sessions"`
	// Maximum open sessions from one address. Default: 1000.
	SessionsPerAddress int `yaml:"sessions_per_address"`
	// Maximum open sessions from one network (IPv4 /24 or IPv6 /64). Default: 5000.
	SessionsPerPrefix int `yaml:"sessions_per_prefix"`
	// Maximum new sessions per second from one network. Default: 20000.
	SessionRatePerPrefix int `yaml:"session_rate_per_prefix"`
	// Maximum datagrams sent per second to one network. Default: 100000.
	AnswerRatePerPrefix int `yaml:"answer_rate_per_prefix"`
}

const (
	onDownKeep, onDownClose     = "keep", "close"
	spreadSession, spreadPacket = "session", "packet"

	idleTCP, idleUDP = 10 * time.Minute, time.Minute

	addressesMax = 256
	listMax      = 10_000
	sessionsMax  = 1_000_000
	rateMax      = 100_000_000
	answersMax   = 1000
	durationMax  = 365 * 24 * time.Hour
)

// WithDefaults returns the configuration with defaults for unset fields.
func (c Config) WithDefaults() Config {
	c.OnDown = cmp.Or(c.OnDown, onDownKeep)
	c.Spread = cmp.Or(c.Spread, spreadSession)
	if c.Spread == spreadPacket {
		c.Policy = cmp.Or(c.Policy, pool.PolicyRoundRobin)
	}
	c.Policy = cmp.Or(c.Policy, pool.PolicyLeastConnections)
	if c.Policy == pool.PolicyMaglev { // with slow start, nodes would move a client at different times
		c.SlowStart = cmp.Or(c.SlowStart, new(time.Duration))
	}
	p := c.poolConfig().WithDefaults()
	c.Endpoints, c.Discover, c.SlowStart, c.Health, c.Breaker = p.Endpoints, p.Discover, p.SlowStart, p.Health, p.Breaker
	c.DialTimeout = cmp.Or(c.DialTimeout, 5*time.Second)
	c.AnswerTimeout = cmp.Or(c.AnswerTimeout, 5*time.Second)
	c.Drain = cmp.Or(c.Drain, new(time.Hour))
	switch { // with both TCP and UDP, each session applies the default of its transport
	case len(c.UDP) == 0:
		c.Idle = cmp.Or(c.Idle, idleTCP)
	case !c.hasTCP():
		c.Idle = cmp.Or(c.Idle, idleUDP)
	}
	l := &c.Limits
	l.Sessions = cmp.Or(l.Sessions, 10_000)
	l.SessionsPerAddress = cmp.Or(l.SessionsPerAddress, 1000)
	l.SessionsPerPrefix = cmp.Or(l.SessionsPerPrefix, 5000)
	l.SessionRatePerPrefix = cmp.Or(l.SessionRatePerPrefix, 20_000)
	l.AnswerRatePerPrefix = cmp.Or(l.AnswerRatePerPrefix, 100_000)
	return c
}

func (c *Config) hasTCP() bool { return len(c.Listen)+len(c.Names) > 0 }

func (c *Config) poolConfig() pool.Config {
	return pool.Config{
		Endpoints: c.Endpoints, Discover: c.Discover, Policy: c.Policy, SlowStart: c.SlowStart, Health: c.Health, Breaker: c.Breaker,
		Concurrency: 1 << 20, Queue: new(0), // limits.sessions is reached first
		Port: c.DefaultPort(), Probe: pool.Probe{ProxyProtocol: c.ProxyProtocol},
	}
}

// DefaultPort returns the port for endpoints without one, or 0 if the listeners' ports differ.
func (c *Config) DefaultPort() int {
	port := 443
	for i, address := range slices.Concat(c.Listen, c.UDP) {
		own := int(listen.Parse(address).Port())
		if i > 0 && own != port {
			return 0
		}
		port = own
	}
	return port
}

// Validate calls report for each invalid setting, with its path in this struct.
func (c Config) Validate(report func(path, problem string)) {
	c = c.WithDefaults()
	if !c.hasTCP() && len(c.UDP) == 0 {
		report("listen", `is missing: list TCP addresses such as [":5432"], or set udp or names`)
	}
	c.validateLists(report)
	c.validateEndpoints(report)
	c.validateModes(report)
	inRange(report, "dial_timeout", c.DialTimeout, time.Millisecond, time.Hour)
	inRange(report, "answer_timeout", c.AnswerTimeout, time.Millisecond, time.Hour)
	inRange(report, "idle", c.Idle, 0, durationMax)
	inRange(report, "lifetime", c.Lifetime, 0, durationMax)
	inRange(report, "drain", *c.Drain, 0, durationMax)
	if c.Answers != nil {
		inRange(report, "answers", *c.Answers, 0, answersMax)
	}
	inRange(report, "limits.sessions", c.Limits.Sessions, 1, sessionsMax)
	inRange(report, "limits.sessions_per_address", c.Limits.SessionsPerAddress, 1, sessionsMax)
	inRange(report, "limits.sessions_per_prefix", c.Limits.SessionsPerPrefix, 1, sessionsMax)
	inRange(report, "limits.session_rate_per_prefix", c.Limits.SessionRatePerPrefix, 1, rateMax)
	inRange(report, "limits.answer_rate_per_prefix", c.Limits.AnswerRatePerPrefix, 1, rateMax)
}

func inRange[T cmp.Ordered](report func(path, problem string), path string, value, low, high T) {
	if value < low || value > high {
		report(path, fmt.Sprintf("%v is out of range: use %v to %v", value, low, high))
	}
}

func (c *Config) validateLists(report func(path, problem string)) {
	check := func(key string, items []string, most int, problemOf func(string) string) {
		if len(items) > most {
			report(key, fmt.Sprintf("too many entries (%d): the limit is %d", len(items), most))
			return
		}
		for i, item := range items {
			if problem := problemOf(item); problem != "" {
				report(fmt.Sprintf("%s[%d]", key, i), problem)
			}
		}
	}
	check("listen", c.Listen, addressesMax, listen.AddressProblem)
	check("udp", c.UDP, addressesMax, listen.AddressProblem)
	check("names", c.Names, listMax, nameProblem)
	check("proxy_trust", c.ProxyTrust, listMax, route.NetworkProblem)
	check("access.allow", c.Access.Allow, listMax, route.NetworkProblem)
	check("access.deny", c.Access.Deny, listMax, route.NetworkProblem)
	check("alpn", c.ALPN, listMax, func(protocol string) string {
		if protocol == "" || len(protocol) > 255 {
			return "must have 1 to 255 bytes, such as mqtt"
		}
		return ""
	})
}

func nameProblem(name string) string {
	if _, err := netip.ParseAddr(name); err == nil {
		return fmt.Sprintf("%q is an IP address, but SNI carries only names: use listen instead", name)
	}
	if _, ok := authority.Parse(strings.TrimPrefix(name, "*."), ""); name != "*" && (!ok || strings.Contains(name, ":")) {
		return fmt.Sprintf("%q is not a valid server name: use ASCII without a port, such as db.example.com or *.example.com", name)
	}
	return ""
}

// CanonicalName normalises a server name for comparison.
func CanonicalName(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func (c *Config) validateEndpoints(report func(path, problem string)) {
	p := c.poolConfig()
	p.Validate(report)
	if len(c.Endpoints) == 0 && c.Discover.Name == "" {
		report("endpoints", `is missing: list at least one, such as {address: "10.0.0.5:5432"}, or use discover`)
	}
	for i, e := range c.Endpoints {
		path := fmt.Sprintf("endpoints[%d].address", i)
		switch {
		case e.IsSocket():
			report(path, "is a Unix socket, which only origins support: use a host and port")
		case p.Port == 0 && !e.HasPort():
			report(path, "needs a port, because the listeners do not share one port")
		}
	}
	if p.Port == 0 && c.Discover.Type == pool.DiscoverA {
		report("discover.type", "A records provide no port, and the listeners do not share one port: use srv")
	}
}

// validateModes reports unknown values, and keys that contradict each other.
func (c *Config) validateModes(report func(path, problem string)) {
	oneOf := func(key, value, a, b string) {
		if value != "" && value != a && value != b {
			report(key, fmt.Sprintf("%q is not valid: use %s or %s", value, a, b))
		}
	}
	oneOf("on_down", c.OnDown, onDownKeep, onDownClose)
	oneOf("spread", c.Spread, spreadSession, spreadPacket)
	oneOf("proxy_protocol", c.ProxyProtocol, proxyproto.V1, proxyproto.V2)
	udp, perPacket := len(c.UDP) > 0, c.Spread == spreadPacket
	for _, rule := range []struct {
		broken        bool
		path, problem string
	}{
		{c.TLS && !c.hasTCP(), "tls", "has no effect without listen or names"},
		{len(c.ALPN) > 0 && !c.TLS, "alpn", "has no effect without tls: true"},
		{len(c.ProxyTrust) > 0 && len(c.Listen) == 0, "proxy_trust", "has no effect without listen: for connections routed by SNI, set server.proxy_protocol.trust"},
		{c.OnDown == onDownClose && c.Health.Type == pool.HealthOff, "on_down", "requires health checks: add health, such as {type: tcp}"},
		{udp && c.ProxyProtocol == proxyproto.V1, "proxy_protocol", "v1 does not support UDP: use v2"},
		{!udp && c.Answers != nil, "answers", "has no effect without udp"},
		{!udp && perPacket, "spread", "has no effect without udp"},
		{!udp && c.QUIC, "quic", "has no effect without udp"},
		{c.QUIC && (perPacket || c.Answers != nil), "quic", "cannot be combined with answers or spread: packet: remove them"},
		{perPacket && c.Policy != pool.PolicyRoundRobin, "policy", "must be round-robin with spread: packet"},
	} {
		if rule.broken {
			report(rule.path, rule.problem)
		}
	}
}
