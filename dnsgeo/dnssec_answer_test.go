package dnsgeo

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// signedZone returns a signed zone with every kind of name, and its key.
func signedZone(t testing.TB) (Config, *Key) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keys")
	key, err := AddKey(path, "example.com", signTime)
	if err != nil {
		t.Fatal(err)
	}
	return Config{Zones: []Zone{{
		Name: "example.com", NameServers: []string{"ns1.example.com"}, DNSSEC: DNSSEC{Keys: path},
		Records: []string{
			"ns1 300 A 192.0.2.53", "ns1 300 AAAA 2001:db8::53",
			`txt 300 TXT "some text"`, "deep.below 300 A 192.0.2.9",
			"alias 300 CNAME www", "alias2 300 CNAME alias", "away 300 CNAME www.example.net.", "nowhere 300 CNAME nope",
			`*.wild 300 TXT "wild"`, "*.wild 300 A 192.0.2.66", "*.aliases 300 CNAME www",
			"sub 300 NS ns.sub", "ns.sub 300 A 192.0.2.77",
			"safe 300 NS ns.example.net.", "safe 300 DS 12345 13 2 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
		},
		Dynamic: []Dynamic{{Name: "www"}, {Name: "@"}, {Name: "*.cdn"}},
	}}}, key
}

// twoNodes returns two nodes with IPv4 addresses. The first also has IPv6.
func twoNodes() *[]Node {
	return &[]Node{
		{Name: "a", Site: "x", Addresses: []netip.Addr{netip.MustParseAddr("198.51.100.1"), netip.MustParseAddr("2001:db8:1::1")}, HTTPS: true, H2: true, H3: true},
		{Name: "b", Site: "x", Addresses: []netip.Addr{netip.MustParseAddr("198.51.100.2")}, HTTPS: true, H2: true},
	}
}

func dnssecQuery(name string, qtype uint16, co bool) *dns.Msg {
	m := newQuery(name, qtype)
	m.SetEdns0(1232, true)
	m.IsEdns0().SetCo(co)
	return m
}

// verifyRRsets verifies the signatures in rrs. It returns "owner type" for each RRset, followed by the
// types of an NSEC record, or by UNSIGNED if a required signature is missing.
func verifyRRsets(t *testing.T, key *Key, rrs []dns.RR) []string {
	t.Helper()
	type id struct {
		name  string
		rtype uint16
	}
	sets, signatures := map[id][]dns.RR{}, map[id]*dns.RRSIG{}
	var order []id
	for _, rr := range rrs {
		rr = dns.Copy(rr)
		h := rr.Header()
		h.Name = dns.CanonicalName(h.Name)
		if sig, ok := rr.(*dns.RRSIG); ok {
			signatures[id{h.Name, sig.TypeCovered}] = sig
			continue
		}
		at := id{h.Name, h.Rrtype}
		if sets[at] == nil {
			order = append(order, at)
		}
		sets[at] = append(sets[at], rr)
	}
	var all []string
	for _, at := range order {
		text := at.name + " " + dns.TypeToString[at.rtype]
		sig := signatures[at]
		switch {
		case sig == nil && at.rtype == dns.TypeNS && at.name != "example.com.":
		case sig == nil:
			text += " UNSIGNED"
		default:
			if err := sig.Verify(key.public, sets[at]); err != nil {
				t.Errorf("%v: %v", sig, err)
			}
		}
		if nsec, ok := sets[at][0].(*dns.NSEC); ok {
			if nsec.NextDomain != `\000.`+at.name {
				t.Errorf("%v", nsec)
			}
			_, types, _ := strings.Cut(nsec.String(), nsec.NextDomain)
			text += types
		}
		all = append(all, text)
	}
	return all
}

func TestSignedAnswers(t *testing.T) {
	cfg, key := signedZone(t)
	cfg.ResponseLimits.Amplification = 100
	r := newTestResponder(t, cfg, twoNodes())
	const soa = "example.com. SOA"
	for _, tt := range []struct {
		name   string
		qtype  uint16
		co     bool
		rcode  int
		answer []string
		ns     []string
	}{
		{"www.example.com.", dns.TypeA, false, 0, []string{"www.example.com. A"}, nil},
		{"wWw.eXample.com.", dns.TypeHTTPS, false, 0, []string{"www.example.com. HTTPS"}, nil},
		{"example.com.", dns.TypeA, false, 0, []string{"example.com. A"}, nil},
		{"example.com.", dns.TypeSOA, false, 0, []string{soa}, nil},
		{"example.com.", dns.TypeNS, false, 0, []string{"example.com. NS"}, nil},
		{"example.com.", dns.TypeDNSKEY, false, 0, []string{"example.com. DNSKEY"}, nil},
		{"example.com.", dns.TypeCDS, false, 0, []string{"example.com. CDS"}, nil},
		{"example.com.", dns.TypeCDNSKEY, false, 0, []string{"example.com. CDNSKEY"}, nil},
		{"example.com.", dns.TypeDS, false, 0, nil, []string{soa, "example.com. NSEC A NS SOA AAAA RRSIG NSEC DNSKEY CDS CDNSKEY SVCB HTTPS"}},
		{"alias2.example.com.", dns.TypeA, false, 0, []string{"alias2.example.com. CNAME", "alias.example.com. CNAME", "www.example.com. A"}, nil},
		{"away.example.com.", dns.TypeA, false, 0, []string{"away.example.com. CNAME"}, nil},
		{"nowhere.example.com.", dns.TypeA, true, dns.RcodeNameError, []string{"nowhere.example.com. CNAME"}, []string{soa, "nope.example.com. NSEC RRSIG NSEC NXNAME"}},
		{"nope.example.com.", dns.TypeA, false, 0, nil, []string{soa, "nope.example.com. NSEC RRSIG NSEC NXNAME"}},
		{"nOpe.example.com.", dns.TypeA, true, dns.RcodeNameError, nil, []string{soa, "nope.example.com. NSEC RRSIG NSEC NXNAME"}},
		{"below.example.com.", dns.TypeA, true, 0, nil, []string{soa, "below.example.com. NSEC RRSIG NSEC"}},
		{"txt.example.com.", dns.TypeA, true, 0, nil, []string{soa, "txt.example.com. NSEC TXT RRSIG NSEC"}},
		{"www.example.com.", dns.TypeTXT, true, 0, nil, []string{soa, "www.example.com. NSEC A AAAA RRSIG NSEC SVCB HTTPS"}},
		{"x.wild.example.com.", dns.TypeTXT, false, 0, []string{"x.wild.example.com. TXT"}, nil},
		{"x.y.wild.example.com.", dns.TypeTXT, false, 0, []string{"x.y.wild.example.com. TXT"}, nil},
		{"x.wild.example.com.", dns.TypeMX, false, 0, nil, []string{soa, "x.wild.example.com. NSEC A TXT RRSIG NSEC"}},
		{"x.cdn.example.com.", dns.TypeA, false, 0, []string{"x.cdn.example.com. A"}, nil},
		{"x.aliases.example.com.", dns.TypeA, false, 0, []string{"x.aliases.example.com. CNAME", "www.example.com. A"}, nil},
		{"*.wild.example.com.", dns.TypeTXT, false, 0, []string{"*.wild.example.com. TXT"}, nil},
		{"sub.example.com.", dns.TypeA, false, 0, nil, []string{"sub.example.com. NS", "sub.example.com. NSEC NS RRSIG NSEC"}},
		{"x.sub.example.com.", dns.TypeA, false, 0, nil, []string{"sub.example.com. NS", "sub.example.com. NSEC NS RRSIG NSEC"}},
		{"sub.example.com.", dns.TypeDS, false, 0, nil, []string{soa, "sub.example.com. NSEC NS RRSIG NSEC"}},
		{"x.safe.example.com.", dns.TypeA, false, 0, nil, []string{"safe.example.com. NS", "safe.example.com. DS"}},
		{"safe.example.com.", dns.TypeDS, false, 0, []string{"safe.example.com. DS"}, nil},
		{"txt.example.com.", dns.TypeNSEC, false, 0, []string{"txt.example.com. NSEC TXT RRSIG NSEC"}, nil},
		{"txt.example.com.", dns.TypeANY, false, 0, []string{"txt.example.com. HINFO"}, nil},
		{"txt.example.com.", dns.TypeNXNAME, false, dns.RcodeFormatError, nil, nil},
	} {
		t.Run(tt.name+" "+dns.TypeToString[tt.qtype], func(t *testing.T) {
			out := exchange(t, r, dnssecQuery(tt.name, tt.qtype, tt.co), "192.0.2.200", udp)
			if out.Rcode != tt.rcode || out.Truncated {
				t.Errorf("%v", out)
			}
			if got := verifyRRsets(t, key, out.Answer); !slices.Equal(got, tt.answer) {
				t.Errorf("answer %q, want %q", got, tt.answer)
			}
			if got := verifyRRsets(t, key, out.Ns); !slices.Equal(got, tt.ns) {
				t.Errorf("authority %q, want %q", got, tt.ns)
			}
			if opt := out.IsEdns0(); opt == nil || !opt.Do() {
				t.Error("DO is not answered")
			}
			// Without the DO bit, there are no DNSSEC records, and a nonexistent name gets NXDOMAIN.
			plain := newQuery(tt.name, tt.qtype)
			out = exchange(t, r, plain, "192.0.2.200", udp)
			for _, rr := range slices.Concat(out.Answer, out.Ns) {
				if h := rr.Header(); (h.Rrtype == dns.TypeRRSIG || h.Rrtype == dns.TypeNSEC) && h.Rrtype != tt.qtype {
					t.Errorf("not asked for: %v", rr)
				}
			}
			if strings.Contains(strings.Join(tt.ns, " "), "NXNAME") != (out.Rcode == dns.RcodeNameError) {
				t.Errorf("without DO: %v", out)
			}
		})
	}
	out := exchange(t, r, dnssecQuery("txt.example.com.", dns.TypeRRSIG, false), "192.0.2.200", udp)
	if len(out.Answer) != 1 || out.Answer[0].(*dns.RRSIG).TypeCovered != dns.TypeNSEC {
		t.Errorf("%v", out)
	}
}

func TestInvalidZoneKeys(t *testing.T) {
	cfg, _ := signedZone(t)
	cfg.Zones[0].Records = append(cfg.Zones[0].Records, "@ 300 CDS 0 0 0 00")
	if _, err := New(cfg, nil); err == nil || !strings.Contains(err.Error(), "CDS records that conflict") {
		t.Errorf("%v", err)
	}
	cfg, _ = signedZone(t)
	cfg.Zones[0].DNSSEC.Keys += ".none"
	if _, err := New(cfg, nil); err == nil || !strings.Contains(err.Error(), "keys of example.com.") {
		t.Errorf("%v", err)
	}
}

// A key rollover: the new key is published, then signs, and then the old key is removed.
func TestKeyRollover(t *testing.T) {
	cfg, first := signedZone(t)
	path := cfg.Zones[0].DNSSEC.Keys
	r := newTestResponder(t, cfg, twoNodes())
	second, err := AddKey(path, "example.com", signTime)
	if err != nil {
		t.Fatal(err)
	}
	step := func(name string, keys int, signs *Key) {
		t.Helper()
		if err := r.Apply(cfg); err != nil {
			t.Fatal(err)
		}
		out := exchange(t, r, dnssecQuery("example.com.", dns.TypeDNSKEY, false), "192.0.2.1", tcp)
		if len(out.Answer) != keys+1 {
			t.Errorf("%s: %v", name, out)
		}
		verifyRRsets(t, signs, out.Answer)
		verifyRRsets(t, signs, exchange(t, r, dnssecQuery("www.example.com.", dns.TypeA, false), "192.0.2.1", tcp).Answer)
	}
	step("published", 2, first)
	if err := SetSigningKey(path, "example.com", second.Tag()); err != nil {
		t.Fatal(err)
	}
	step("signs", 2, second)
	if err := RemoveKey(path, "example.com", first.Tag()); err != nil {
		t.Fatal(err)
	}
	step("alone", 1, second)
}

// A changed key file is reloaded, and an invalid one is ignored.
func TestKeyFileReload(t *testing.T) {
	cfg, first := signedZone(t)
	path := cfg.Zones[0].DNSSEC.Keys
	r := newTestResponder(t, cfg, twoNodes())
	published := func(signs *Key) int {
		t.Helper()
		out := exchange(t, r, dnssecQuery("example.com.", dns.TypeDNSKEY, false), "192.0.2.1", tcp)
		verifyRRsets(t, signs, out.Answer)
		verifyRRsets(t, signs, exchange(t, r, dnssecQuery("www.example.com.", dns.TypeA, false), "192.0.2.1", tcp).Answer)
		return len(out.Answer) - 1
	}
	reload := func() {
		for range 4 {
			r.reloadZones()
		}
	}
	if reload(); r.stats.Rereads.Load() != 0 || published(first) != 1 {
		t.Error("read again, and nothing changed")
	}
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("no keys"), 0o600); err != nil {
		t.Fatal(err)
	}
	if reload(); r.stats.RereadFailures.Load() != 1 || published(first) != 1 {
		t.Errorf("a file that cannot be used: counted %d times", r.stats.RereadFailures.Load())
	}
	if err := os.WriteFile(path, good, 0o600); err != nil {
		t.Fatal(err)
	}
	second, err := AddKey(path, "example.com", signTime)
	if err == nil {
		err = SetSigningKey(path, "example.com", second.Tag())
	}
	if err != nil {
		t.Fatal(err)
	}
	if reload(); r.stats.Rereads.Load() != 1 || published(second) != 2 {
		t.Errorf("a second key: read again %d times", r.stats.Rereads.Load())
	}
}
