package dnsgeo

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
)

// pathPair holds two responders that must give identical answers. Only one uses the fast path.
type pathPair struct {
	fast *fastPath
	slow *Responder
	now  time.Time
}

func newPathPair(t testing.TB, change func(*Config)) *pathPair {
	t.Helper()
	cfg, _ := signedZone(t)
	plain := cfg.Zones[0]
	plain.Name, plain.DNSSEC, plain.ClientSubnet = "example.net", DNSSEC{}, new(bool)
	cfg.Zones = append(cfg.Zones, plain)
	cfg.Secrets = [][]byte{[]byte("a secret"), []byte("the one before")}
	cfg.ResponseLimits.Off = true
	// The map has prefixes longer than /24 and /56 whose PoP differs from the enclosing network's.
	cfg.Places.Map = writeTempFile(t, "10.0.0.0/8 s0\n10.1.1.128/25 s1\n192.0.2.0/24 s0\n192.0.2.2/32 s1\n2001:db8::/32 s0\n2001:db8:1:2:3::/80 s1\n2001:db8:0:99::/64 s1\n")
	if change != nil {
		change(&cfg)
	}
	nodes := *twoNodes()
	for i := range 4 {
		nodes = append(nodes, Node{Name: fmt.Sprint("c", i), Site: fmt.Sprint("s", i%2), HTTPS: true, H2: true,
			Coordinates: new(point(float64(10*i), float64(20*i))), Addresses: []netip.Addr{netip.AddrFrom4([4]byte{203, 0, 113, byte(i)})}})
	}
	cfg.Nodes = func() []Node { return nodes }
	pair := &pathPair{now: signTime}
	for i := range 2 {
		r, err := New(cfg, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			pair.fast = newFastPath(r)
			continue
		}
		pair.slow = r
		r.signatures = pair.fast.r.signatures // share the cache: signing is randomized
		r.carryOverState(r.snap.Load().zones, nil, false)
	}
	return pair
}

// check sends a query through both paths three times, compares the answers and returns the last.
func (w *pathPair) check(t testing.TB, raw []byte, from netip.AddrPort) []byte {
	t.Helper()
	var last []byte
	for i := range 3 {
		fast := w.fast.respond(nil, raw, from, w.now)
		slow := w.slow.respondAt(nil, raw, from, udp, w.now, nil)
		if !bytes.Equal(fast, slow) {
			t.Fatalf("time %d: query from %v\n%sfast\n%sslow\n%s%v\n%v", i+1, from, hex.Dump(raw), hex.Dump(fast), hex.Dump(slow), unpackOrError(fast), unpackOrError(slow))
		}
		last = fast
	}
	if w.fast.r.stats.Panics.Load()+w.slow.stats.Panics.Load() > 0 {
		t.Fatalf("a query met a bug:\n%s", hex.Dump(raw))
	}
	return last
}

func unpackOrError(raw []byte) any {
	m := new(dns.Msg)
	if err := m.Unpack(raw); err != nil {
		return err
	}
	return m
}

// randomQuery returns a random query, typical or unusual.
func randomQuery(r *rand.Rand) []byte {
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	name := pick("www.", "www.", "www.", "", "txt.", "alias.", "alias2.", "away.", "nowhere.", "nope.", "deep.below.", "below.", "x.wild.", "y.x.wild.",
		"x.cdn.", "z.cdn.", "x.aliases.", "sub.", "ns.sub.", "safe.", "ns1.", `a\.b.`, `\000.`) + pick("example.com.", "example.com.", "example.net.", "example.org.")
	b := []byte(name)
	if r.IntN(2) == 0 {
		for i := range b {
			if b[i] >= 'a' && b[i] <= 'z' && r.IntN(2) == 0 {
				b[i] -= 'a' - 'A'
			}
		}
	}
	types := []uint16{dns.TypeA, dns.TypeA, dns.TypeAAAA, dns.TypeHTTPS, dns.TypeTXT, dns.TypeNS, dns.TypeSOA, dns.TypeDNSKEY, dns.TypeDS,
		dns.TypeANY, dns.TypeNSEC, dns.TypeRRSIG, dns.TypeNXNAME, dns.TypeAXFR, dns.TypeCNAME, 65280}
	m := newQuery(string(b), types[r.IntN(len(types))])
	m.Id = uint16(r.Uint32())
	m.RecursionDesired, m.CheckingDisabled, m.AuthenticatedData = r.IntN(2) == 0, r.IntN(8) == 0, r.IntN(8) == 0
	if r.IntN(4) > 0 {
		randomOPT(r, m)
	}
	raw, err := m.Pack()
	if err != nil {
		panic(err)
	}
	return raw
}

func randomOPT(r *rand.Rand, m *dns.Msg) {
	m.SetEdns0([]uint16{0, 512, 600, 1232, 4096}[r.IntN(5)], r.IntN(2) == 0)
	opt := m.IsEdns0()
	opt.SetCo(r.IntN(4) == 0)
	if r.IntN(16) == 0 {
		opt.SetVersion(1)
	}
	var options []dns.EDNS0
	if r.IntN(3) > 0 {
		s := &dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: []uint8{24, 24, 25, 32, uint8(r.IntN(33))}[r.IntN(5)], Address: []byte{10, byte(r.IntN(3)), byte(r.IntN(3)), 129}}
		if r.IntN(3) == 0 {
			s.Family, s.SourceNetmask = 2, []uint8{56, 128, uint8(r.IntN(129))}[r.IntN(3)]
			s.Address = netip.MustParseAddr([]string{"2001:db8:1:2:3:4:5:6", "::ffff:10.1.2.3", "2001:db8:1:3::"}[r.IntN(3)]).AsSlice()
		}
		options = append(options, s)
	}
	if r.IntN(3) == 0 {
		options = append(options, &dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: strings.Repeat("0102030405060708", r.IntN(4))})
	}
	if r.IntN(8) == 0 {
		options = append(options, &dns.EDNS0_NSID{Code: dns.EDNS0NSID})
	}
	r.Shuffle(len(options), func(i, j int) { options[i], options[j] = options[j], options[i] })
	opt.Option = options
}

func randomSourceAddr(r *rand.Rand) netip.AddrPort {
	addr := netip.AddrFrom4([4]byte{192, 0, 2, byte(r.IntN(4))})
	if r.IntN(3) == 0 {
		addr = netip.MustParseAddr([]string{"2001:db8::1", "2001:db8:0:99::1"}[r.IntN(2)])
	}
	return netip.AddrPortFrom(addr, 1234)
}

func TestFastPathMatchesSlowPath(t *testing.T) {
	testlevel.SkipRace(t)
	for name, change := range map[string]func(*Config){
		"plain":            nil,
		"without cookies":  func(c *Config) { c.Cookies.Off = true },
		"cookies required": func(c *Config) { c.Cookies.Required = true },
		"small answers":    func(c *Config) { c.Limits.UDPBytes = 512 },
		"limits": func(c *Config) {
			c.ResponseLimits = ResponseLimits{Answers: 500, Empty: 200, Errors: 100, Slip: 3}
		},
	} {
		t.Run(name, func(t *testing.T) {
			pair := newPathPair(t, change)
			seed := testseed.For(t)
			r := rand.New(rand.NewPCG(seed, 1))
			for range 4000 {
				raw, from := randomQuery(r), randomSourceAddr(r)
				answer := pair.check(t, raw, from)
				// Sometimes repeat the query with the cookie from the answer, or advance the clock.
				m := new(dns.Msg)
				if r.IntN(4) == 0 && len(answer) > 0 && m.Unpack(answer) == nil {
					pair.withCookie(t, r, raw, m, from)
				}
				if r.IntN(100) == 0 {
					pair.now = pair.now.Add(time.Duration(r.IntN(int(time.Hour))))
				}
			}
		})
	}
}

func (w *pathPair) withCookie(t *testing.T, r *rand.Rand, raw []byte, answer *dns.Msg, from netip.AddrPort) {
	t.Helper()
	opt := answer.IsEdns0()
	if opt == nil {
		return
	}
	for _, o := range opt.Option {
		cookie, ok := o.(*dns.EDNS0_COOKIE)
		m := new(dns.Msg)
		if !ok || m.Unpack(raw) != nil || m.IsEdns0() == nil {
			continue
		}
		m.IsEdns0().Option = []dns.EDNS0{cookie}
		again, err := m.Pack()
		if err != nil {
			t.Fatal(err)
		}
		w.check(t, again, from)
		w.check(t, again, randomSourceAddr(r))
	}
}

// A client in a prefix longer than /24 or /56 gets the answer for its own location, even if the
// enclosing network's answer is cached. This holds with and without a client subnet option.
func TestLongPrefixesKeepTheirLocation(t *testing.T) {
	nodes := threeSites()
	cfg := Config{Zones: []Zone{{Name: "example.com", NameServers: []string{"ns.example.net"}, Dynamic: []Dynamic{{Name: "www", Answers: 1}}}},
		Places: Places{Map: writeTempFile(t, "192.0.0.0/16 fra\n192.0.2.7/32 nrt\n2001:db8::/32 fra\n2001:db8::7:0/112 nrt\n")}}
	f := newFastPath(newTestResponder(t, cfg, &nodes))
	site := func(resolver, subnet string) string {
		t.Helper()
		m := newQuery("www.example.com.", dns.TypeA)
		if subnet != "" {
			m = withSubnet(m, subnet)
		}
		raw, err := m.Pack()
		if err != nil {
			t.Fatal(err)
		}
		out := new(dns.Msg)
		if err := out.Unpack(f.respond(nil, raw, netip.AddrPortFrom(netip.MustParseAddr(resolver), 5353), time.Now())); err != nil || len(out.Answer) != 1 {
			t.Fatalf("%v %v", err, out)
		}
		return map[byte]string{0: "fra", 2: "nrt"}[out.Answer[0].(*dns.A).A.To4()[3]/10]
	}
	for range 3 {
		for _, c := range [][3]string{
			{"203.0.113.1", "192.0.2.0/24", "fra"}, {"203.0.113.1", "192.0.2.7/32", "nrt"}, {"203.0.113.1", "192.0.2.8/32", "fra"}, {"192.0.2.7", "", "nrt"}, {"192.0.2.8", "", "fra"},
			{"203.0.113.1", "2001:db8::/56", "fra"}, {"203.0.113.1", "2001:db8::7:1/128", "nrt"}, {"2001:db8::7:2", "", "nrt"}, {"2001:db8::8:0", "", "fra"},
		} {
			if got := site(c[0], c[1]); got != c[2] {
				t.Errorf("%s for %q: %s, want %s", c[0], c[1], got, c[2])
			}
		}
	}
}

// Both paths must agree on arbitrary input.
func FuzzFastAsSlow(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 50 {
		f.Add(randomQuery(r))
	}
	pair := newPathPair(f, nil)
	from := netip.MustParseAddrPort("192.0.2.1:5353")
	f.Fuzz(func(t *testing.T, raw []byte) { pair.check(t, raw, from) })
}

// After a refresh, the next query reflects the change in the nodes.
func TestFastPathSeesNodeChanges(t *testing.T) {
	cfg, _ := signedZone(t)
	nodes := twoNodes()
	r := newTestResponder(t, cfg, nodes)
	f := newFastPath(r)
	raw, err := newQuery("www.example.com.", dns.TypeA).Pack()
	if err != nil {
		t.Fatal(err)
	}
	addresses := func() int {
		m := new(dns.Msg)
		if err := m.Unpack(f.respond(nil, raw, netip.MustParseAddrPort("192.0.2.1:5353"), time.Now())); err != nil {
			t.Fatal(err)
		}
		return len(m.Answer)
	}
	for range 3 {
		if n := addresses(); n != 2 {
			t.Fatalf("%d addresses", n)
		}
	}
	(*nodes)[0].Excluded = ExcludedDead
	r.refreshFleet(time.Now())
	for range 3 {
		if n := addresses(); n != 1 {
			t.Fatalf("%d addresses after one died", n)
		}
	}
}

func benchmarkFast(b *testing.B, networks int, opts func(*dns.Msg)) {
	pair := newPathPair(b, nil)
	var queries [][]byte
	for i := range networks {
		m := newQuery("www.example.com.", dns.TypeA)
		m.SetEdns0(1232, false)
		m.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: 24, Address: []byte{byte(11 + i>>16), byte(i >> 8), byte(i), 0}}}
		if opts != nil {
			opts(m)
		}
		raw, err := m.Pack()
		if err != nil {
			b.Fatal(err)
		}
		queries = append(queries, raw)
	}
	from, out := netip.MustParseAddrPort("192.0.2.1:5353"), make([]byte, 0, 4096)
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		out = pair.fast.respond(out[:0], queries[i%networks], from, pair.now)
		i++
	}
}

func BenchmarkFastOneNetwork(b *testing.B)   { benchmarkFast(b, 1, nil) }
func BenchmarkFastFewNetworks(b *testing.B)  { benchmarkFast(b, 1000, nil) }
func BenchmarkFastManyNetworks(b *testing.B) { benchmarkFast(b, 1_000_000, nil) }
func BenchmarkSlowPath(b *testing.B) {
	benchmarkFast(b, 1000, func(m *dns.Msg) { m.Response = false; m.Truncated = true }) // the TC flag forces the slow path
}
