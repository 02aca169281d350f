package dnsgeo

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"

	"edgecdn/dnsgeo/geo"
)

// Validate reports each invalid setting, with its path relative to c. It opens no files.
func (c *Config) Validate(report func(path, problem string)) {
	for i, address := range c.Listen {
		if problem := checkListenAddress(address); problem != "" {
			report(fmt.Sprintf("listen[%d]", i), problem)
		}
	}
	if len(c.Listen) > 0 && len(c.Zones) == 0 {
		report("zones", "is missing: add at least one zone")
	}
	if len(c.Zones) > zonesMax {
		report("zones", fmt.Sprintf("too many zones (%d): the limit is %d", len(c.Zones), zonesMax))
	}
	seen := map[string]bool{}
	for i := range c.Zones {
		path := fmt.Sprintf("zones[%d]", i)
		z := &c.Zones[i]
		if apex := domainName(z.Name); seen[apex] {
			report(path+".name", fmt.Sprintf("%q is listed twice: remove one", z.Name))
		} else {
			seen[apex] = true
		}
		z.validate(func(at, problem string) { report(path+"."+at, problem) })
	}
	c.validateNodes(report)
	c.Places.validate(func(at, problem string) { report("places."+at, problem) })
	c.Probe.validate(func(at, problem string) { report("probe."+at, problem) })
	checkRange(report, "leave.load", c.Leave.Load, 1, 100)
	checkRange(report, "leave.return", c.Leave.Return, 1, 100)
	if c.Leave.Return >= c.Leave.Load && c.Leave.Load != 0 {
		report("leave.return", fmt.Sprintf("%d must be below leave.load (%d), or the node would flap in and out of DNS", c.Leave.Return, c.Leave.Load))
	}
	checkDuration(report, "leave.lag", c.Leave.Lag, time.Hour)
	l := c.Limits
	checkRange(report, "limits.udp_bytes", l.UDPBytes, udpBytesMin, udpBytesMax)
	checkRange(report, "limits.connections", l.Connections, 1, 1<<20)
	checkRange(report, "limits.connections_per_address", l.ConnectionsPerAddress, 1, 1<<20)
	checkRange(report, "limits.queries", l.Queries, 1, 1<<30)
	checkRange(report, "limits.sockets", l.Sockets, 0, 64)
	checkDuration(report, "limits.idle_timeout", l.IdleTimeout, time.Hour)
	c.ResponseLimits.validate(func(at, problem string) { report("response_limits."+at, problem) })
	c.Cookies.validate(func(at, problem string) { report("cookies."+at, problem) })
	checkRange(report, "query_log.every", c.QueryLog.Every, 0, 1<<30)
}

func checkRange(report func(path, problem string), path string, n, low, high int) {
	if n != 0 && (n < low || n > high) || n == 0 && low < 0 {
		report(path, fmt.Sprintf("%d is out of range: choose from %d to %d", n, low, high))
	}
}

func checkDuration(report func(path, problem string), path string, d, high time.Duration) {
	if d != 0 && (d < 10*time.Millisecond || d > high) {
		report(path, fmt.Sprintf("%v is out of range: choose from 10ms to %v", d, high))
	}
}

func checkListenAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Sprintf("%q is not a valid address: write host:port, such as :53 or 127.0.0.1:5300", address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || strconv.FormatUint(n, 10) != port {
		return fmt.Sprintf("%q is not a valid port: write a number from 0 to 65535", port)
	}
	if host != "" && host != "localhost" {
		if _, err := netip.ParseAddr(host); err != nil {
			return fmt.Sprintf("%q is not a valid listen host: write an IP address or localhost, or omit it for all interfaces", host)
		}
	}
	return ""
}

func (z *Zone) validate(report func(path, problem string)) {
	if z.Name == "" {
		report("name", "is missing: write the zone's name, such as cdn.example.com")
	} else if !isDomain(z.Name) {
		report("name", fmt.Sprintf("%q is not a valid domain name", z.Name))
	}
	for i, name := range z.NameServers {
		if !isDomain(name) {
			report(fmt.Sprintf("name_servers[%d]", i), fmt.Sprintf("%q is not a valid domain name", name))
		}
	}
	if z.Contact != "" && !isDomain(strings.Replace(z.Contact, "@", ".", 1)) {
		report("contact", fmt.Sprintf("%q is not a valid SOA mailbox: write hostmaster.example.com for hostmaster@example.com", z.Contact))
	}
	z.DNSSEC.validate(func(at, problem string) { report("dnssec."+at, problem) })
	checkTTL(report, "ttl", z.TTL)
	checkTTL(report, "negative_ttl", z.NegativeTTL)
	if len(z.Records) > recordsMax {
		report("records", fmt.Sprintf("too many entries (%d): the limit is %d", len(z.Records), recordsMax))
	}
	if isDomain(z.Name) && len(z.Records) <= recordsMax {
		for i, line := range z.Records {
			if _, err := parseLine(z, line, func(string, ...any) {}); err != nil {
				report(fmt.Sprintf("records[%d]", i), err.Error())
			}
		}
	}
	seen := map[string]bool{}
	for i := range z.Dynamic {
		d, path := &z.Dynamic[i], fmt.Sprintf("dynamic[%d]", i)
		if seen[strings.ToLower(d.Name)] {
			report(path+".name", fmt.Sprintf("%q is listed twice: remove one", d.Name))
		}
		seen[strings.ToLower(d.Name)] = true
		d.validate(func(at, problem string) { report(path+"."+at, problem) })
	}
}

func (d *Dynamic) validate(report func(path, problem string)) {
	switch {
	case d.Name == "":
		report("name", `is missing: write a name below the zone, or "@" for the zone itself`)
	case d.Name != "@" && !isDomain(d.Name):
		report("name", fmt.Sprintf("%q is not a valid domain name", d.Name))
	}
	checkTTL(report, "ttl", d.TTL)
	checkRange(report, "answers", d.Answers, 1, 16)
	checkRange(report, "answer_sites", d.AnswerSites, 1, 16)
	switch d.WhenDown {
	case "", "all", "last", "nodata":
		if len(d.Fallback) > 0 {
			report("fallback", "has no effect without when_down: fallback")
		}
	case "fallback":
		if len(d.Fallback) == 0 {
			report("fallback", "is missing: list the addresses to return when no node is available")
		}
	default:
		report("when_down", fmt.Sprintf("%q is not a valid policy: write all, last, nodata or fallback", d.WhenDown))
	}
	if len(d.Fallback) > 16 {
		report("fallback", "has more than 16 addresses")
	}
	for i, text := range d.Fallback {
		if _, err := netip.ParseAddr(text); err != nil {
			report(fmt.Sprintf("fallback[%d]", i), fmt.Sprintf("%q is not a valid IP address", text))
		}
	}
}

func checkTTL(report func(path, problem string), path string, given *time.Duration) {
	if d := *cmp.Or(given, new(time.Duration(0))); d < 0 || d > 7*24*time.Hour || d%time.Second != 0 {
		report(path, fmt.Sprintf("%v is not a valid TTL: choose whole seconds from 0s to 168h", d))
	}
}

func (c *Config) validateNodes(report func(path, problem string)) {
	if len(c.Static) > nodesMax {
		report("nodes", fmt.Sprintf("too many entries (%d): the limit is %d", len(c.Static), nodesMax))
	}
	seen := map[string]bool{}
	for i := range c.Static {
		n, path := &c.Static[i], fmt.Sprintf("nodes[%d].", i)
		if n.Name == "" || n.Site == "" {
			report(path+"name", "name and site are both required")
		}
		if seen[n.Name] {
			report(path+"name", fmt.Sprintf("%q is listed twice: node names must be unique", n.Name))
		}
		seen[n.Name] = true
		if _, err := geo.ParsePoint(n.Place); err != nil {
			report(path+"place", err.Error())
		}
		if len(n.Addresses) == 0 {
			report(path+"addresses", "is missing: list the node's public addresses")
		}
		for j, text := range n.Addresses {
			if a, err := netip.ParseAddr(text); err != nil || a.Zone() != "" {
				report(fmt.Sprintf("%saddresses[%d]", path, j), fmt.Sprintf("%q is not a valid IP address", text))
			}
		}
		checkRange(report, path+"port", n.Port, 1, 65535)
		checkRange(report, path+"weight", *cmp.Or(n.Weight, new(0)), 1, 10000)
		for j, p := range n.Speaks {
			if p != "h2" && p != "h3" {
				report(fmt.Sprintf("%sspeaks[%d]", path, j), fmt.Sprintf("%q is neither h2 nor h3", p))
			}
		}
	}
}

func (p *Places) validate(report func(path, problem string)) {
	for _, table := range []struct {
		key string
		of  map[string][]string
		ok  func(string) bool
		say string
	}{
		{"countries", p.Countries, func(s string) bool { return geo.IsCode(strings.ToUpper(s)) }, "is not a country code: write two letters, such as DE"},
		{"continents", p.Continents, func(s string) bool { return slices.Contains(continentCodes, strings.ToUpper(s)) }, "is not a continent code: write AF, AN, AS, EU, NA, OC or SA"},
		{"asns", p.ASNs, func(s string) bool { n, err := parseASN(s); return err == nil && n > 0 }, "is not a valid AS number, such as 64500"},
	} {
		for _, key := range slices.Sorted(maps.Keys(table.of)) {
			if !table.ok(key) {
				report(table.key+"."+key, fmt.Sprintf("%q %s", key, table.say))
			}
		}
	}
	if len(p.Databases) > 8 {
		report("databases", "has more than 8 entries")
	}
}

func (p *Probe) validate(report func(path, problem string)) {
	if !slices.Contains([]string{"", "tcp", "http", "https", "off"}, p.Kind) {
		report("kind", fmt.Sprintf("%q is not a valid health check type: write tcp, http, https or off", p.Kind))
	}
	checkRange(report, "port", p.Port, 0, 65535)
	if p.Path != "" && (p.Path[0] != '/' || strings.ContainsAny(p.Path, " \r\n")) {
		report("path", fmt.Sprintf("%q is not a valid path: it must begin with / and have no spaces", p.Path))
	}
	checkDuration(report, "interval", p.Interval, time.Hour)
	checkDuration(report, "timeout", p.Timeout, time.Minute)
	checkRange(report, "fail", p.Fail, 1, 100)
	checkRange(report, "pass", p.Pass, 1, 100)
}

var continentCodes = []string{"AF", "AN", "AS", "EU", "NA", "OC", "SA"}

// isDomain reports whether s is a valid domain name other than the root.
func isDomain(s string) bool {
	if s == "" || s == "." || strings.ContainsAny(s, " \t\r\n\"();\\@") {
		return false
	}
	_, ok := dns.IsDomainName(s)
	return ok
}

// canonical returns name in lower case with a trailing dot, the form in which names are compared.
func canonical(name string) string { return dns.CanonicalName(name) }
