package config

// streams.go checks streams, and the listen addresses of all sections, against each other.

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"

	"edgecdn/internal/listen"
	"edgecdn/server/stream"
)

const streamsMax = 1000

func (c *Config) fillStreamDefaults() {
	for _, name := range slices.Sorted(maps.Keys(c.Streams)) {
		s := c.Streams[name].WithDefaults()
		c.Streams[name] = s
		if s.TLS {
			c.Server.StreamsDecrypt = true
			c.Server.HostNames = append(c.Server.HostNames, s.Names...)
		}
	}
}

// claimedAddress is an address to listen on, and the key that names it.
type claimedAddress struct{ address, owner string }

// claimedAddresses holds the listen addresses of one transport, TCP or UDP, by port.
type claimedAddresses map[uint16][]claimedAddress

// claim adds the addresses of a list, and reports those that overlap with earlier ones.
func (c claimedAddresses) claim(path string, addresses []string, report func(path, problem string)) {
	for i, address := range addresses {
		c.claimOne(fmt.Sprintf("%s[%d]", path, i), path, address, report)
	}
}

func (c claimedAddresses) claimOne(path, owner, address string, report func(path, problem string)) {
	port := listen.Parse(address).Port()
	at := slices.IndexFunc(c[port], func(other claimedAddress) bool { return listen.Overlap(address, other.address) })
	if at >= 0 {
		report(path, fmt.Sprintf("%q is already used by %s: choose another address or port%s", address, c[port][at].owner, listen.OverlapHint(address, c[port][at].address)))
	} else if port != 0 {
		c[port] = append(c[port], claimedAddress{address, owner})
	}
}

// claimListeners returns the addresses of all sections but streams, and reports those that cannot be bound together.
func (c *Config) claimListeners(report func(path, problem string)) (tcp, udp claimedAddresses) {
	tcp, udp = claimedAddresses{}, claimedAddresses{}
	ignore := func(string, string) {} // server checks its own addresses, and each UDP address here is a TCP address too
	if !c.dnsOnly {
		tcp.claim("server.http", c.Server.HTTP, ignore)
		tcp.claim("server.https (use names to share it)", c.Server.HTTPS, ignore)
		if *c.Server.HTTP3 {
			udp.claim("server.https for HTTP/3", c.Server.HTTPS, ignore)
		}
		tcp.claimOne("cluster.listen", "cluster.listen", c.Cluster.Listen, report)
		udp.claimOne("cluster.listen", "cluster.listen", c.Cluster.Listen, ignore)
	}
	tcp.claimOne("admin.listen", "admin.listen", c.Admin.Listen, report)
	if c.DNS != nil {
		tcp.claim("dns.listen", c.DNS.Listen, report)
		udp.claim("dns.listen", c.DNS.Listen, ignore)
	}
	return tcp, udp
}

func (c *Config) validateStreams(report func(path, problem string)) {
	if len(c.Streams) > streamsMax {
		report("streams", fmt.Sprintf("too many streams (%d): the limit is %d", len(c.Streams), streamsMax))
		return
	}
	tcp, udp := c.claimListeners(report)
	owners := map[string]string{} // server name to stream path
	for _, name := range slices.Sorted(maps.Keys(c.Streams)) {
		at, s := joinPath("streams", name), c.Streams[name]
		if !isName(name) {
			report(at, fmt.Sprintf(`%q is not a valid stream name: use up to %d letters, digits, ".", "-" and "_", starting with a letter`, name, nameBytesMax))
		}
		s.Validate(func(path, problem string) { report(joinPath(at, path), problem) })
		tcp.claim(at+".listen", s.Listen, report)
		udp.claim(at+".udp", s.UDP, report)
		if len(s.Names) > 0 && len(c.Server.HTTPS) == 0 {
			report(at+".names", `requires a TLS listener: add an address under server.https, such as [":443"]`)
		}
		for i, server := range s.Names {
			if owner, taken := owners[stream.CanonicalName(server)]; taken {
				report(fmt.Sprintf("%s.names[%d]", at, i), fmt.Sprintf("%q is already used by %s", server, owner))
			}
			owners[stream.CanonicalName(server)] = at
		}
	}
}

// warnStreams warns of endpoints that loop back to their own stream.
func (c *Config) warnStreams(d *decoder) {
	for _, name := range slices.Sorted(maps.Keys(c.Streams)) {
		s := c.Streams[name]
		listens := slices.Concat(s.Listen, s.UDP)
		if len(s.Names) > 0 {
			listens = append(listens, c.Server.HTTPS...)
		}
		for i, e := range s.Endpoints {
			if !e.HasPort() {
				e.Address = net.JoinHostPort(e.Address, strconv.Itoa(s.DefaultPort()))
			}
			warnLoop(d, fmt.Sprintf("streams.%s.endpoints[%d].address", name, i), e.Address, listens)
		}
	}
}
