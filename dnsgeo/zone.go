package dnsgeo

// zone.go compiles the configuration into zones and checks their records.

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"edgecdn/internal/filechange"
	"edgecdn/internal/sitefile"
	"edgecdn/internal/textfile"
)

// zones is the compiled configuration.
type zones struct {
	byApex          map[string]*zone
	dynamicNames    []*dynamicName // of all zones, sorted by name
	locator         *locator
	exclusionConfig Leave
	limits          Limits
	// logSampleInterval is the sampling interval of the query log, in queries; 0 disables the log.
	logSampleInterval uint64
	spoofGuard        *spoofGuard
}

// zone is a compiled zone. A name exists only if it is in owners, which includes empty non-terminals
// (RFC 4592 2.2.2).
type zone struct {
	apex        string
	soa         *dns.SOA // for positive answers
	negativeSOA *dns.SOA // for negative answers; its TTL is capped at the minimum field (RFC 2308 3)
	useSubnet   bool     // locate clients by the client subnet option, if present
	owners      map[string]*owner
	stats       *ZoneStats
	signer      *signer // nil if the zone is unsigned
	id          uint32  // distinguishes zones in the rate limiter

	cfg         *Zone
	fileChanges *filechange.Detector // the zone file and the keys
	fileRecords int                  // number of records in the zone file
	fault       *sitefile.Fault      // set if the zone fails, or keeps its last content, for lack of a file
	warnings    warnings
}

// owner is a name in a zone, with its records.
type owner struct {
	name      string
	rrsets    map[uint16][]dns.RR
	dynamic   *dynamicName // if set, supplies the A, AAAA, HTTPS and SVCB records
	delegated bool         // has NS records and is not the apex
}

// has reports whether the name has static or dynamic records of a type.
func (o *owner) has(qtype uint16) bool {
	return len(o.rrsets[qtype]) > 0 || o.dynamic != nil && o.dynamic.servesType(qtype)
}

// types returns the sorted record types of the name, for NSEC records.
func (o *owner) types() []uint16 {
	var all []uint16
	for t := range o.rrsets {
		all = append(all, t)
	}
	for _, t := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeHTTPS, dns.TypeSVCB} {
		if o.dynamic != nil && o.dynamic.servesType(t) {
			all = append(all, t)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// dynamicName is a name whose records point to the nodes chosen for each client.
type dynamicName struct {
	name           string // in canonical form
	zone           *zone
	ttl            uint32
	nodesPerAnswer int
	sitesPerAnswer int
	sites          map[string]bool // nil for all sites
	whenDown       string
	fallback       []netip.Addr
	https          bool
}

func (d *dynamicName) servesType(qtype uint16) bool {
	switch qtype {
	case dns.TypeA, dns.TypeAAAA:
		return true
	case dns.TypeHTTPS, dns.TypeSVCB:
		return d.https
	}
	return false
}

// compile compiles a configuration whose defaults are set. prev is the result that it replaces, or nil.
func compile(cfg *Config, prev *zones) (*zones, error) {
	z := &zones{byApex: make(map[string]*zone), exclusionConfig: cfg.Leave, limits: cfg.Limits, logSampleInterval: uint64(cfg.QueryLog.Every)}
	if prev == nil {
		prev = new(zones)
	}
	for i := range cfg.Zones {
		compiled, err := loadZone(&cfg.Zones[i], prev.byApex[domainName(cfg.Zones[i].Name)], cfg.Tolerance)
		if err != nil {
			return nil, fmt.Errorf("zone %s: %w", cfg.Zones[i].Name, err)
		}
		compiled.id = uint32(i)
		z.byApex[compiled.apex] = compiled
	}
	z.collectDynamicNames()
	var err error
	if z.spoofGuard, err = newSpoofGuard(cfg); err != nil {
		return nil, err
	}
	z.locator, err = newLocator(&cfg.Places, prev.locator)
	return z, err
}

// collectDynamicNames rebuilds z.dynamicNames from all zones.
func (z *zones) collectDynamicNames() {
	z.dynamicNames = nil
	for _, one := range z.byApex {
		for _, o := range one.owners {
			if o.dynamic != nil {
				z.dynamicNames = append(z.dynamicNames, o.dynamic)
			}
		}
	}
	slices.SortFunc(z.dynamicNames, func(a, b *dynamicName) int { return strings.Compare(a.name, b.name) })
}

// compileZone compiles one zone. prev is the zone that it replaces, or nil.
func compileZone(cfg *Zone, prev *zone) (*zone, error) {
	z := &zone{apex: domainName(cfg.Name), useSubnet: *cfg.ClientSubnet, owners: make(map[string]*owner), cfg: cfg}
	if canonical(cfg.Name) != z.apex {
		z.warnings.add("the zone name is read as %s", z.apex)
	}
	records, err := z.readRecords(cfg)
	if err != nil {
		return nil, err
	}
	if cfg.File != "" && z.fileRecords == 0 {
		if prev != nil && prev.cfg.File == cfg.File && prev.fileRecords > 0 {
			return nil, fmt.Errorf("%s is now empty (it had %d records): to empty the zone, remove the file key from its configuration", cfg.File, prev.fileRecords)
		}
		z.warnings.add("%s has no records", cfg.File)
	}
	for _, rr := range records {
		if err := z.add(rr); err != nil {
			return nil, err
		}
	}
	if err := z.completeApex(cfg); err != nil {
		return nil, err
	}
	if err := z.addKeys(&cfg.DNSSEC); err != nil {
		return nil, err
	}
	for i := range cfg.Dynamic {
		if err := z.addDynamic(&cfg.Dynamic[i]); err != nil {
			return nil, err
		}
	}
	for name := range z.owners {
		z.addAncestors(name)
	}
	return z, z.check()
}

// readRecords returns the records from the zone file and from cfg.Records.
func (z *zone) readRecords(cfg *Zone) ([]dns.RR, error) {
	var records []dns.RR
	if cfg.File != "" {
		var err error
		if records, err = readZoneFile(cfg, z.warnings.add); err != nil {
			return nil, err
		}
		z.fileRecords = len(records)
	}
	for _, line := range cfg.Records {
		rr, err := parseLine(cfg, line, z.warnings.add)
		if err != nil {
			return nil, err
		}
		records = append(records, rr)
	}
	return records, nil
}

// parseLine parses one record in zone file syntax.
func parseLine(cfg *Zone, line string, warn func(format string, args ...any)) (dns.RR, error) {
	line = textfile.Trim(line)
	if strings.ContainsAny(line, "\r\n") || strings.HasPrefix(line, "$") {
		return nil, fmt.Errorf("%q must be a single record", line)
	}
	records, err := parseRecords(line+"\n", "", cfg, warn)
	if errors.Is(err, errInvalidRecord) { // the error already quotes the line
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("%q %w: %w", line, errInvalidRecord, err)
	}
	if len(records) != 1 {
		return nil, fmt.Errorf(`%q is not a valid record: use zone file syntax, such as "www 300 IN A 192.0.2.1"`, line)
	}
	return records[0], nil
}

// add validates a record and adds it to the zone. All records of an RRset get its lowest TTL (RFC 2181
// 5.2).
func (z *zone) add(rr dns.RR) error {
	h := rr.Header()
	name := canonical(h.Name)
	h.Name = name // stored in lower case; pack restores the question's case
	switch {
	case !dns.IsSubDomain(z.apex, name):
		return fmt.Errorf("%s is not in the zone", name)
	case h.Class != dns.ClassINET:
		return fmt.Errorf("%s has class %s: only IN is supported", name, dns.ClassToString[h.Class])
	}
	switch h.Rrtype {
	case dns.TypeDNAME:
		return fmt.Errorf("%s: DNAME is not supported", name)
	case dns.TypeRRSIG, dns.TypeNSEC, dns.TypeNSEC3, dns.TypeNSEC3PARAM, dns.TypeNXNAME:
		return fmt.Errorf("%s: %s records are generated automatically: remove them from the zone", name, dns.TypeToString[h.Rrtype])
	case dns.TypeOPT, dns.TypeANY, dns.TypeAXFR, dns.TypeIXFR, dns.TypeTSIG, dns.TypeTKEY:
		return fmt.Errorf("%s: type %s cannot appear in a zone", name, dns.TypeToString[h.Rrtype])
	case dns.TypeSOA: // allow a duplicate: zone transfer output repeats the SOA record
		if existing := z.ensureOwner(name).rrsets[dns.TypeSOA]; name != z.apex || len(existing) > 0 && !dns.IsDuplicate(existing[0], rr) {
			return fmt.Errorf("%s: only one SOA record is allowed, at the zone apex", name)
		}
	}
	o := z.ensureOwner(name)
	set := o.rrsets[h.Rrtype]
	if !slices.ContainsFunc(set, func(existing dns.RR) bool { return dns.IsDuplicate(existing, rr) }) {
		set = append(set, rr)
	}
	low := min(set[0].Header().Ttl, h.Ttl)
	for _, one := range set {
		one.Header().Ttl = low
	}
	o.rrsets[h.Rrtype] = set
	o.delegated = o.delegated || h.Rrtype == dns.TypeNS && name != z.apex
	return nil
}

// ensureOwner returns the owner of a name, creating it if necessary.
func (z *zone) ensureOwner(name string) *owner {
	o := z.owners[name]
	if o == nil {
		o = &owner{name: name, rrsets: make(map[uint16][]dns.RR)}
		z.owners[name] = o
	}
	return o
}

// addAncestors creates the empty non-terminals between name and the apex.
func (z *zone) addAncestors(name string) {
	for name != z.apex {
		name = parent(name)
		if z.owners[name] != nil {
			return
		}
		z.ensureOwner(name)
	}
}

// parent returns name without its first label.
func parent(name string) string {
	i, end := dns.NextLabel(name, 0)
	if end {
		return "."
	}
	return name[i:]
}

// completeApex adds the configured name servers to the apex, and an SOA record if there is none.
func (z *zone) completeApex(cfg *Zone) error {
	apex := z.ensureOwner(z.apex)
	head := func(t uint16) dns.RR_Header {
		return dns.RR_Header{Name: z.apex, Rrtype: t, Class: dns.ClassINET, Ttl: ttlSeconds(cfg.TTL)}
	}
	for _, name := range cfg.NameServers {
		if _, err := netip.ParseAddr(name); err == nil {
			z.warnings.add("%s under name_servers is an IP address, but must be a host name: write a name such as ns1.%s, and add its address under records", name, z.apex)
		}
		if err := z.add(&dns.NS{Hdr: head(dns.TypeNS), Ns: domainName(name)}); err != nil {
			return err
		}
	}
	servers := apex.rrsets[dns.TypeNS]
	if len(servers) == 0 {
		return errors.New(`has no NS record: list its name servers under name_servers, such as ["ns1.example.com"]`)
	}
	if len(apex.rrsets[dns.TypeSOA]) == 0 {
		contact := "hostmaster." + z.apex
		if cfg.Contact != "" {
			contact = canonical(soaMailbox(cfg.Contact))
		}
		// Zone transfers are not supported, so the serial number is irrelevant.
		soa := &dns.SOA{Hdr: head(dns.TypeSOA), Ns: servers[0].(*dns.NS).Ns, Mbox: contact,
			Serial: 1, Refresh: 7200, Retry: 1800, Expire: 1209600, Minttl: ttlSeconds(cfg.NegativeTTL)}
		apex.rrsets[dns.TypeSOA] = []dns.RR{soa}
	}
	z.soa = apex.rrsets[dns.TypeSOA][0].(*dns.SOA)
	z.negativeSOA = dns.Copy(z.soa).(*dns.SOA)
	z.negativeSOA.Hdr.Ttl = min(z.soa.Hdr.Ttl, z.soa.Minttl)
	return nil
}

// soaMailbox converts an email address to the mailbox format of SOA records (RFC 1035 8).
func soaMailbox(contact string) string {
	if local, domain, ok := strings.Cut(contact, "@"); ok {
		return strings.ReplaceAll(local, ".", `\.`) + "." + domain
	}
	return contact
}

func (z *zone) addDynamic(cfg *Dynamic) error {
	name := domainName(cfg.Name)
	switch {
	case cfg.Name == "@":
		name = z.apex
	case dns.IsSubDomain(z.apex, name) && z.apex != ".":
		z.warnings.add("%s under dynamic is read as a fully qualified name: dynamic names are normally relative to the zone", cfg.Name)
	case strings.HasSuffix(cfg.Name, "."):
		return fmt.Errorf("%s under dynamic is not in the zone", cfg.Name)
	default:
		name += z.apex
	}
	if _, ok := dns.IsDomainName(name); !ok {
		return fmt.Errorf("%s is not a valid domain name", name)
	}
	d := &dynamicName{
		name: name, zone: z, ttl: ttlSeconds(cfg.TTL),
		nodesPerAnswer: cfg.Answers, sitesPerAnswer: cfg.AnswerSites, whenDown: cfg.WhenDown, https: *cfg.HTTPS,
	}
	for _, site := range cfg.Sites {
		if d.sites == nil {
			d.sites = make(map[string]bool)
		}
		d.sites[strings.ToLower(site)] = true
	}
	for _, text := range cfg.Fallback {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return err
		}
		d.fallback = append(d.fallback, a.Unmap())
	}
	o := z.ensureOwner(name)
	if o.dynamic != nil {
		z.warnings.add("%s is listed twice under dynamic: the first entry is used", name)
		return nil
	}
	for _, t := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeHTTPS, dns.TypeSVCB} {
		if len(o.rrsets[t]) > 0 && d.servesType(t) {
			return fmt.Errorf("%s has static %s records and is also a dynamic name: remove one of the two", name, dns.TypeToString[t])
		}
	}
	o.dynamic = d
	return nil
}

// check finds conflicts between records.
func (z *zone) check() error {
	for name, o := range z.owners {
		if cnames := len(o.rrsets[dns.TypeCNAME]); cnames > 1 || cnames == 1 && (len(o.rrsets) > 1 || o.dynamic != nil) {
			return fmt.Errorf("%s has a CNAME and other records: a CNAME must be the only record of its name (RFC 1034 3.6.2)", name)
		}
		if o.delegated && o.dynamic != nil {
			return fmt.Errorf("%s is delegated by NS records and is also a dynamic name: remove one of the two", name)
		}
		if len(o.rrsets[dns.TypeDS]) > 0 && !o.delegated {
			return fmt.Errorf("%s has DS records, but no NS records that delegate it", name)
		}
	}
	z.checkTargets()
	return nil
}

// checkTargets warns about NS, CNAME and MX records whose target is missing from the zone. They are
// still served, because the target may be added later.
func (z *zone) checkTargets() {
	for _, name := range slices.Sorted(maps.Keys(z.owners)) {
		o := z.owners[name]
		for _, rr := range o.rrsets[dns.TypeNS] {
			if server := canonical(rr.(*dns.NS).Ns); dns.IsSubDomain(z.apex, server) && !z.hasAddress(server, name) {
				z.warnings.add("name server %s needs an A or AAAA record in this zone, and must not be a CNAME; %s", server, missingNameHint(server, z.apex))
			}
		}
		for _, rr := range o.rrsets[dns.TypeCNAME] {
			z.checkAlias(name, canonical(rr.(*dns.CNAME).Target))
		}
		for _, rr := range o.rrsets[dns.TypeMX] {
			if host := canonical(rr.(*dns.MX).Mx); host != "." && dns.IsSubDomain(z.apex, host) && !z.hasAddress(host, "") {
				z.warnings.add("%s is the mail server of %s but has no address in this zone; %s", host, name, missingNameHint(host, z.apex))
			}
		}
	}
}

// hasAddress reports whether a name has A or AAAA records, or is delegated and may have them in the
// child zone. A name server inside the given delegation needs glue records in this zone.
func (z *zone) hasAddress(name, delegation string) bool {
	o := z.owners[name]
	if o == nil {
		o, _ = z.lookup(name, dns.TypeA)
	}
	return o != nil && (o.has(dns.TypeA) || o.has(dns.TypeAAAA) || o.delegated && o.name != delegation)
}

// checkAlias follows a CNAME within the zone, and warns about a loop, a long chain or a missing target.
func (z *zone) checkAlias(name, target string) {
	if strings.HasPrefix(name, "_") { // the target may be a temporary TXT record
		return
	}
	seen := []string{name}
	for dns.IsSubDomain(z.apex, target) {
		if slices.Contains(seen, target) {
			z.warnings.add("%s is part of a CNAME loop: %s", name, strings.Join(append(seen, target), ", "))
			return
		}
		if seen = append(seen, target); len(seen) > cnameChainMax+1 {
			z.warnings.add("%s starts a chain of more than %d CNAMEs, which resolvers do not follow", name, cnameChainMax)
			return
		}
		o, _ := z.lookup(target, dns.TypeA)
		if o == nil {
			z.warnings.add("%s is a CNAME for %s, which does not exist; %s", name, target, missingNameHint(target, z.apex))
			return
		}
		if len(o.rrsets[dns.TypeCNAME]) == 0 || o.delegated {
			return
		}
		target = canonical(o.rrsets[dns.TypeCNAME][0].(*dns.CNAME).Target)
	}
}

// missingNameHint returns advice about a missing name. If it has several labels before the apex, it was
// probably meant as an absolute name and lacks the final dot.
func missingNameHint(name, apex string) string {
	outer := strings.TrimSuffix(strings.TrimSuffix(name, apex), ".")
	if dns.CountLabel(outer) < 2 {
		return "add its records, or correct the name"
	}
	return fmt.Sprintf("if you meant %s, end it with a dot", outer)
}

// find returns the most specific zone that contains name, or nil.
func (z *zones) find(name string) *zone {
	for {
		if found := z.byApex[name]; found != nil {
			return found
		}
		if name == "." {
			return nil
		}
		name = parent(name)
	}
}

// ttlSeconds converts a TTL to seconds. It returns 0 for nil.
func ttlSeconds(ttl *time.Duration) uint32 {
	if ttl == nil {
		return 0
	}
	return uint32(*ttl / time.Second)
}
