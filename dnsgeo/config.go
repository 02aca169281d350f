package dnsgeo

import (
	"cmp"
	"context"
	"slices"
	"time"

	"edgecdn/internal/listen"
	"edgecdn/internal/sitefile"
)

// Config configures the DNS server: its zones, client locations and node health.
type Config struct {
	// UDP and TCP addresses for DNS, such as `:53`.
	Listen []string `yaml:"listen"`
	// Zones to serve authoritatively.
	Zones []Zone `yaml:"zones"`
	// Sources of client locations, and preferred PoPs.
	Places Places `yaml:"places"`
	// Conditions that remove a running node from DNS answers.
	Leave Leave `yaml:"leave"`
	// Static list of nodes, for a DNS server that is not in a cluster.
	Static []StaticNode `yaml:"nodes"`
	// Health checks of the static nodes in `dns.nodes`.
	Probe Probe `yaml:"probe"`
	// Limits on DNS connections and response sizes.
	Limits Limits `yaml:"limits"`
	// Response rate limiting (RRL) over UDP, for clients without a valid DNS cookie. A network is an IPv4
	// /24 or IPv6 /56.
	ResponseLimits ResponseLimits `yaml:"response_limits"`
	// DNS cookies, which protect against spoofed source addresses (RFC 7873).
	Cookies Cookies `yaml:"cookies"`
	// Sampled logging of DNS queries.
	QueryLog QueryLog `yaml:"query_log"`

	// Nodes returns the current nodes of the cluster. Package node sets it.
	Nodes func() []Node `yaml:"-"`
	// Check runs one health check against an address of a static node. Package node sets it. If it is
	// nil, no health checks run.
	Check func(ctx context.Context, probe Probe, address string) error `yaml:"-"`
	// Secrets are shared by all responders, and cookie keys are derived from them. The first is the
	// current one. Package node sets them. Without these or a secret file, a random secret is used.
	Secrets [][]byte `yaml:"-"`
	// Sockets carries the listeners across a restart. It may be nil.
	Sockets *listen.Sockets `yaml:"-"`
	// Tolerance lets a zone fail alone if its file or keys cannot be used. It may be nil.
	Tolerance sitefile.Tolerance `yaml:"-"`
}

// Zone configures one authoritative zone.
type Zone struct {
	// Name of the zone, such as `cdn.example.com`.
	Name string `yaml:"name"`
	// Zone file in the standard format (RFC 1035). `$INCLUDE` is not supported.
	File string `yaml:"file"`
	// Additional records in zone file syntax, such as `www 300 IN A 192.0.2.1`.
	Records []string `yaml:"records"`
	// The zone's name servers, used if it has no NS records.
	NameServers []string `yaml:"name_servers"`
	// Contact in the SOA record. Default: `hostmaster` at the zone.
	Contact string `yaml:"contact"`
	// TTL of records that do not specify one. Default: 1h.
	TTL *time.Duration `yaml:"ttl"`
	// How long resolvers may cache negative answers (RFC 2308). Default: 1m.
	NegativeTTL *time.Duration `yaml:"negative_ttl"`
	// Locates clients by EDNS Client Subnet. With `false`, only the resolver's address is used. Default:
	// true.
	ClientSubnet *bool `yaml:"client_subnet"`
	// DNSSEC signing of the zone.
	DNSSEC DNSSEC `yaml:"dnssec"`
	// Names whose A, AAAA, HTTPS and SVCB records point to the nearest nodes.
	Dynamic []Dynamic `yaml:"dynamic"`

	// IsClosed is set if only the zone's name is known. Its queries get SERVFAIL.
	IsClosed bool `yaml:"-"`
}

// Dynamic configures a name whose records point to the nearest nodes.
type Dynamic struct {
	// Name within the zone, such as `www`. `@` is the apex; `*` matches all undefined names.
	Name string `yaml:"name"`
	// TTL of the dynamic records. Default: 20s.
	TTL *time.Duration `yaml:"ttl"`
	// Maximum nodes in one answer. Default: 2.
	Answers int `yaml:"answers"`
	// Maximum PoPs in one answer. The next nearest PoP is added if the nearest has too few nodes; clients
	// use all addresses equally. Default: 1.
	AnswerSites int `yaml:"answer_sites"`
	// PoPs that serve this name. Default: all.
	Sites []string `yaml:"sites"`
	// Answer when no node is healthy: `all` (every node not removed by an operator), `last` (the last
	// healthy nodes), `nodata` or `fallback`. Default: all.
	WhenDown string `yaml:"when_down"`
	// Addresses to return with `when_down: fallback`.
	Fallback []string `yaml:"fallback"`
	// Serves HTTPS and SVCB records for this name. Default: true.
	HTTPS *bool `yaml:"https"`
}

// Places configures how clients are located and which PoPs they prefer. The map takes precedence over
// the databases, and they over the built-in table.
type Places struct {
	// File that locates networks, with lines of `CIDR site` or `CIDR latitude,longitude`.
	Map string `yaml:"map"`
	// City, country or ASN databases in MaxMind format. They are reloaded when they change.
	Databases []string `yaml:"databases"`
	// Uses the built-in table of IP addresses by country. Default: true.
	Builtin *bool `yaml:"builtin"`
	// Preferred PoPs by the client's country code (ISO 3166-1).
	Countries map[string][]string `yaml:"countries"`
	// Preferred PoPs by the client's continent: AF, AN, AS, EU, NA, OC or SA.
	Continents map[string][]string `yaml:"continents"`
	// Preferred PoPs by the client's autonomous system number.
	ASNs map[string][]string `yaml:"asns"`
}

// Leave configures when a running node is removed from DNS answers.
type Leave struct {
	// Removes a node from DNS answers if the node is more than this time behind on purges. Default: 10s.
	Lag time.Duration `yaml:"lag"`
	// Removes a node with a cold cache from DNS answers for up to five minutes, unless all nodes are cold.
	// Default: true.
	Cold *bool `yaml:"cold"`
	// Load, in percent of capacity, above which a node gradually sheds clients: first within its PoP, then
	// to the next PoP. Default: 85.
	Load int `yaml:"load"`
	// Load, in percent of capacity, below which a node takes clients back. Default: 65.
	Return int `yaml:"return"`
}

// StaticNode is a node that is listed in the configuration instead of discovered through a cluster.
type StaticNode struct {
	// Name of the node.
	Name string `yaml:"name"`
	// Name of the node's PoP.
	Site string `yaml:"site"`
	// Coordinates of the PoP as latitude and longitude in degrees, such as `"50.1,8.7"`.
	Place string `yaml:"place"`
	// IP addresses at which clients reach the node.
	Addresses []string `yaml:"addresses"`
	// HTTPS port of the node. Default: 443.
	Port int `yaml:"port"`
	// Protocols to advertise in HTTPS records: `h2` and `h3`. Use `[]` for a node that serves plain HTTP.
	// Default: both, or `[]` if its port is checked with `http`.
	Speaks []string `yaml:"speaks"`
	// The node's relative share of clients within its PoP. `0` removes it from DNS answers. Default: 100.
	Weight *int `yaml:"weight"`
	// Removes the node from DNS answers.
	Out bool `yaml:"out"`
}

// Probe configures the health checks of static nodes.
type Probe struct {
	// Type of health check: `tcp`, `http`, `https` or `off`. In a cluster, `off` also disables the
	// check of other members' public addresses. Default: tcp.
	Kind string `yaml:"kind"`
	// Port to check. Default: the node's port.
	Port int `yaml:"port"`
	// Path of HTTP and HTTPS health checks. Default: /.
	Path string `yaml:"path"`
	// Host header and TLS server name of health checks. Default: the node's address.
	Host string `yaml:"host"`
	// Time between health checks. Default: 1s.
	Interval time.Duration `yaml:"interval"`
	// Maximum duration of one health check. Default: 1s.
	Timeout time.Duration `yaml:"timeout"`
	// Consecutive failed checks that remove a node from DNS answers. Default: 2.
	Fail int `yaml:"fail"`
	// Consecutive successful checks that restore a node. Default: 2.
	Pass int `yaml:"pass"`
}

// Limits configures the limits on connections and response sizes.
type Limits struct {
	// Largest UDP response in bytes. Larger responses are truncated, so resolvers retry over TCP. Default:
	// 1232.
	UDPBytes int `yaml:"udp_bytes"`
	// Maximum open TCP connections for DNS. Default: 1024.
	Connections int `yaml:"connections"`
	// Maximum open TCP connections for DNS from one address. Default: 32.
	ConnectionsPerAddress int `yaml:"connections_per_address"`
	// Maximum queries on one TCP connection. Default: 1000.
	Queries int `yaml:"queries"`
	// How long an idle TCP connection stays open. Default: 10s.
	IdleTimeout time.Duration `yaml:"idle_timeout"`
	// Number of sockets that share the UDP port. Default: one per core, at most 4.
	Sockets int `yaml:"sockets"`
}

// QueryLog configures the sampling of the query log.
type QueryLog struct {
	// Logs one in this many DNS queries. `0` disables the query log. Default: 0.
	Every int `yaml:"every"`
}

const (
	zonesMax         = 1000
	recordsMax       = 100_000 // per zone
	zoneFileBytesMax = 16 << 20
	nodesMax         = 2000
	udpBytesMin      = 512
	udpBytesMax      = 4096
)

// WithDefaults returns a copy of c with defaults for the unset fields.
func (c Config) WithDefaults() Config {
	on := true
	c.Places.Builtin = cmp.Or(c.Places.Builtin, &on)
	c.Leave.Cold = cmp.Or(c.Leave.Cold, &on)
	c.Zones = slices.Clone(c.Zones)
	for i := range c.Zones {
		z := &c.Zones[i]
		z.TTL = cmp.Or(z.TTL, new(time.Hour))
		z.NegativeTTL = cmp.Or(z.NegativeTTL, new(time.Minute))
		z.ClientSubnet = cmp.Or(z.ClientSubnet, &on)
		z.Dynamic = slices.Clone(z.Dynamic)
		for j := range z.Dynamic {
			d := &z.Dynamic[j]
			d.TTL = cmp.Or(d.TTL, new(20*time.Second))
			d.Answers = cmp.Or(d.Answers, 2)
			d.AnswerSites = cmp.Or(d.AnswerSites, 1)
			d.WhenDown = cmp.Or(d.WhenDown, "all")
			d.HTTPS = cmp.Or(d.HTTPS, &on)
		}
	}
	c.Leave.Lag = cmp.Or(c.Leave.Lag, 10*time.Second)
	c.Leave.Load = cmp.Or(c.Leave.Load, 85)
	c.Leave.Return = cmp.Or(c.Leave.Return, 65)
	c.Static = slices.Clone(c.Static)
	for i := range c.Static {
		n := &c.Static[i]
		n.Port = cmp.Or(n.Port, 443)
		n.Weight = cmp.Or(n.Weight, new(100))
		plain := c.Probe.Kind == "http" && (c.Probe.Port == 0 || c.Probe.Port == n.Port)
		if n.Speaks == nil && !plain {
			n.Speaks = []string{"h2", "h3"}
		}
	}
	c.Probe = c.Probe.withDefaults()
	c.Limits = c.Limits.withDefaults()
	c.ResponseLimits = c.ResponseLimits.withDefaults()
	return c
}

func (p Probe) withDefaults() Probe {
	p.Kind = cmp.Or(p.Kind, "tcp")
	p.Path = cmp.Or(p.Path, "/")
	p.Interval = cmp.Or(p.Interval, time.Second)
	p.Timeout = cmp.Or(p.Timeout, time.Second)
	p.Fail = cmp.Or(p.Fail, 2)
	p.Pass = cmp.Or(p.Pass, 2)
	return p
}

func (l Limits) withDefaults() Limits {
	l.UDPBytes = cmp.Or(l.UDPBytes, 1232)
	l.Connections = cmp.Or(l.Connections, 1024)
	l.ConnectionsPerAddress = cmp.Or(l.ConnectionsPerAddress, 32)
	l.Queries = cmp.Or(l.Queries, 1000)
	l.IdleTimeout = cmp.Or(l.IdleTimeout, 10*time.Second)
	return l
}
