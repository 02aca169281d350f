package dnsgeo

// What a zone holds, and how the configuration becomes it.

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
	"edgecdn/internal/textfile"
)

// zones is the configuration, compiled.
type zones struct {
	byApex       map[string]*zone
	dynamicNames []*dynamicName // of all zones
	locator      *locator
	leave        Leave
	limits       Limits
	// logEvery so many a query is logged; 0 is none.
	logEvery uint64
	guard    *spoofGuard
}

// zone is one of them. What is not in owners does not exist: empty non-terminals
// are there without sets (RFC 4592 2.2.2).
type zone struct {
	apex        string
	soa         *dns.SOA // as it is in answers
	negativeSOA *dns.SOA // as it is with what does not exist: its TTL is the shorter (RFC 2308 3)
	useSubnet   bool     // answers are by the client's network where the resolver tells it
	owners      map[string]*owner
	stats       *ZoneStats
	signer      *signer // nil where it is not signed
	id          uint32  // tells zones apart where answers are counted

	cfg         *Zone
	files       *filechange.Detector // the zone file and the keys
	fileRecords int                  // in the zone file
	warnings    warnings
}

// owner is a name that exists.
type owner struct {
	name      string
	rrsets    map[uint16][]dns.RR
	dynamic   *dynamicName // gives A, AAAA, HTTPS and SVCB
	delegated bool         // delegated: NS records below the apex
}

// has reports whether the name has records of a type, those of nodes included.
func (o *owner) has(qtype uint16) bool {
	return len(o.rrsets[qtype]) > 0 || o.dynamic != nil && o.dynamic.servesType(qtype)
}

// types lists the types that exist at the name, in order, for denials.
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

// dynamic is a name that stands for nodes.
type dynamicName struct {
	name        string // canonical
	zone        *zone
	ttl         uint32
	answers     int
	answerSites int
	sites       map[string]bool // nil for all
	whenDown    string
	fallback    []netip.Addr
	https       bool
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

// compile makes zones of a configuration with its defaults; before are those that they
// replace, or nil.
func compile(cfg *Config, prev *zones) (*zones, error) {
	z := &zones{byApex: make(map[string]*zone), leave: cfg.Leave, limits: cfg.Limits, logEvery: uint64(cfg.QueryLog.Every)}
	if prev == nil {
		prev = new(zones)
	}
	for i := range cfg.Zones {
		compiled, err := compileZone(&cfg.Zones[i], prev.byApex[domainName(cfg.Zones[i].Name)])
		if err != nil {
			return nil, fmt.Errorf("zone %s: %w", cfg.Zones[i].Name, err)
		}
		compiled.id = uint32(i)
		z.byApex[compiled.apex] = compiled
	}
	z.collectDynamicNames()
	var err error
	if z.guard, err = newGuard(cfg); err != nil {
		return nil, err
	}
	z.locator, err = newLocator(&cfg.Places, prev.locator)
	return z, err
}

// listNames collects the names of all zones that stand for nodes.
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

// compileZone makes a zone; before is the one that it replaces, or nil.
func compileZone(cfg *Zone, prev *zone) (*zone, error) {
	z := &zone{apex: domainName(cfg.Name), useSubnet: *cfg.ClientSubnet, owners: make(map[string]*owner), cfg: cfg}
	if canonical(cfg.Name) != z.apex {
		z.warnings.add("the zone name is read as %s", z.apex)
	}
	z.files = filechange.New(cfg.File, cfg.DNSSEC.Keys)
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

// readRecords returns the records of the file and the lines.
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

// parseLine reads one record as it stands in a zone file.
func parseLine(cfg *Zone, line string, warn func(format string, args ...any)) (dns.RR, error) {
	line = textfile.Trim(line)
	if strings.ContainsAny(line, "\r\n") || strings.HasPrefix(line, "$") {
		return nil, fmt.Errorf("%q must be a single record", line)
	}
	records, err := parseRecords(line+"\n", "", cfg, warn)
	if errors.Is(err, errNotARecord) { // it quotes the line already
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("%q %w: %w", line, errNotARecord, err)
	}
	if len(records) != 1 {
		return nil, fmt.Errorf(`%q is not a valid record: use zone file syntax, such as "www 300 IN A 192.0.2.1"`, line)
	}
	return records[0], nil
}

// add takes a record in. Records of one set have one TTL (RFC 2181 5.2).
func (z *zone) add(rr dns.RR) error {
	h := rr.Header()
	name := canonical(h.Name)
	h.Name = name // owners are served as they are compared; questions keep their case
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
	case dns.TypeSOA: // a transfer ends with the record that it began with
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

// at returns the owner with a name, a new one if there is none.
func (z *zone) ensureOwner(name string) *owner {
	o := z.owners[name]
	if o == nil {
		o = &owner{name: name, rrsets: make(map[uint16][]dns.RR)}
		z.owners[name] = o
	}
	return o
}

// fillAbove makes the names between a name and the apex exist.
func (z *zone) addAncestors(name string) {
	for name != z.apex {
		name = parent(name)
		if z.owners[name] != nil {
			return
		}
		z.ensureOwner(name)
	}
}

// parent is a name without its first label.
func parent(name string) string {
	i, end := dns.NextLabel(name, 0)
	if end {
		return "."
	}
	return name[i:]
}

// completeApex makes what the file and lines left out: NS and SOA.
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
		// Nobody transfers the zone, so that the serial says nothing.
		soa := &dns.SOA{Hdr: head(dns.TypeSOA), Ns: servers[0].(*dns.NS).Ns, Mbox: contact,
			Serial: 1, Refresh: 7200, Retry: 1800, Expire: 1209600, Minttl: ttlSeconds(cfg.NegativeTTL)}
		apex.rrsets[dns.TypeSOA] = []dns.RR{soa}
	}
	z.soa = apex.rrsets[dns.TypeSOA][0].(*dns.SOA)
	z.negativeSOA = dns.Copy(z.soa).(*dns.SOA)
	z.negativeSOA.Hdr.Ttl = min(z.soa.Hdr.Ttl, z.soa.Minttl)
	return nil
}

// mailbox writes an address as an SOA record has it (RFC 1035 8).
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
		answers: cfg.Answers, answerSites: cfg.AnswerSites, whenDown: cfg.WhenDown, https: *cfg.HTTPS,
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

// check finds what single records do not show.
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

// checkTargets finds records that lead nowhere inside of the zone. They are answered as
// they are written, since what they name may come.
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

// hasAddress tells whether a name of the zone has A or AAAA records, here or where it is
// delegated to. What is below the delegation that it serves must have them here.
func (z *zone) hasAddress(name, delegation string) bool {
	o := z.owners[name]
	if o == nil {
		o, _ = z.lookup(name, dns.TypeA)
	}
	return o != nil && (o.has(dns.TypeA) || o.has(dns.TypeAAAA) || o.delegated && o.name != delegation)
}

// checkAlias follows an alias inside of the zone to its end.
func (z *zone) checkAlias(name, target string) {
	if strings.HasPrefix(name, "_") { // temporary TXT records may be there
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

// hintAt says what a name that ends in the zone twice, or in another, was meant to be.
func missingNameHint(name, apex string) string {
	outer := strings.TrimSuffix(strings.TrimSuffix(name, apex), ".")
	if dns.CountLabel(outer) < 2 {
		return "add its records, or correct the name"
	}
	return fmt.Sprintf("if you meant %s, end it with a dot", outer)
}

// find returns the zone that a name is in: the longest of them.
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

// seconds returns a TTL as records have it, 0 where none was given.
func ttlSeconds(ttl *time.Duration) uint32 {
	if ttl == nil {
		return 0
	}
	return uint32(*ttl / time.Second)
}
