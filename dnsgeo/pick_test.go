package dnsgeo

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/dnsgeo/geo"
	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
)

// threeSites returns two nodes each in Frankfurt, Washington and Narita.
func threeSites() []Node {
	var nodes []Node
	for i, s := range []struct {
		name string
		at   geo.Point
	}{{"fra", point(50.03, 8.57)}, {"iad", point(38.94, -77.46)}, {"nrt", point(35.76, 140.39)}} {
		for n := range 2 {
			at := s.at
			nodes = append(nodes, Node{
				Name: fmt.Sprintf("%s-%d", s.name, n+1), Site: s.name, Coordinates: &at, HTTPS: true, H2: true, H3: true,
				Addresses: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(10*i + n + 1)}), netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 15: byte(10*i + n + 1)})},
			})
		}
	}
	return nodes
}

func point(latitude, longitude float64) geo.Point {
	return geo.Point{Latitude: latitude, Longitude: longitude}
}

func writeTempFile(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "map")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// pickNames returns the sorted names of the nodes that a client at a location gets for IPv4.
func pickNames(d *dynamicName, nodes []Node, location geo.Location, client string) string {
	return pickNamesFromFleet(d, newFleet(&zones{dynamicNames: []*dynamicName{d}}, nodes, nil), location, client)
}

func pickNamesFromFleet(d *dynamicName, f *fleet, location geo.Location, client string) string {
	c := pickNodes(&location, netip.MustParsePrefix(client), f, d, onlyIPv4, nil)
	var names []string
	for _, i := range c.nodes[ipv4] {
		names = append(names, f.nodes[i].Name)
	}
	for _, a := range c.fallback[ipv4] {
		names = append(names, a.String())
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func paris() geo.Location {
	return geo.Location{Point: point(48.9, 2.4), HasPoint: true, Country: "FR", Source: "map"}
}
func boston() geo.Location {
	return geo.Location{Point: point(42.4, -71.1), HasPoint: true, Country: "US", Source: "map"}
}

func TestPick(t *testing.T) {
	name := func(edit func(*dynamicName)) *dynamicName {
		d := &dynamicName{name: "www.cdn.example.", nodesPerAnswer: 2, sitesPerAnswer: 1, whenDown: "all", https: true}
		if edit != nil {
			edit(d)
		}
		return d
	}
	excluded := func(reason string, names ...string) []Node {
		nodes := threeSites()
		for i := range nodes {
			if len(names) == 0 || slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(nodes[i].Name, n) }) {
				nodes[i].Excluded = reason
			}
		}
		return nodes
	}
	with := func(edit func(*Node), names ...string) []Node {
		nodes := threeSites()
		for i := range nodes {
			if slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(nodes[i].Name, n) }) {
				edit(&nodes[i])
			}
		}
		return nodes
	}
	prefer := func(p geo.Location, sites ...string) geo.Location { p.Prefer = sites; return p }
	for _, c := range []struct {
		name     string
		d        *dynamicName
		nodes    []Node
		location geo.Location
		want     string
	}{
		{"the nearest", name(nil), threeSites(), paris(), "fra-1 fra-2"},
		{"the nearest to another", name(nil), threeSites(), boston(), "iad-1 iad-2"},
		{"across the date line", name(nil), threeSites(), geo.Location{Point: point(52.9, -176), HasPoint: true}, "nrt-1 nrt-2"},
		{"over the pole", name(nil), threeSites(), geo.Location{Point: point(85, -160), HasPoint: true}, "fra-1 fra-2"},
		{"preferred for the place", name(nil), threeSites(), prefer(paris(), "nrt"), "nrt-1 nrt-2"},
		{"preferred, but down", name(nil), excluded(ExcludedDead, "nrt"), prefer(paris(), "nrt"), "fra-1 fra-2"},
		{"preferred in order", name(nil), excluded(ExcludedDead, "nrt"), prefer(paris(), "nrt", "iad"), "iad-1 iad-2"},
		{"one node dead", name(nil), excluded(ExcludedDead, "fra-1"), paris(), "fra-2"},
		{"one node draining", name(nil), excluded(ExcludedDraining, "fra-2"), paris(), "fra-1"},
		{"a site that is joining", name(nil), excluded(ExcludedJoining, "fra"), paris(), "iad-1 iad-2"},
		{"a site taken out", name(nil), excluded(ExcludedByOperator, "fra", "iad"), paris(), "nrt-1 nrt-2"},
		{"filled from the next site", name(func(d *dynamicName) { d.sitesPerAnswer = 2 }), excluded(ExcludedDead, "fra-1"), paris(), "fra-2 iad-1"},
		{"all of two sites", name(func(d *dynamicName) { d.sitesPerAnswer, d.nodesPerAnswer = 2, 4 }), threeSites(), paris(), "fra-1 fra-2 iad-1 iad-2"},
		{"only some sites", name(func(d *dynamicName) { d.sites = map[string]bool{"nrt": true} }), threeSites(), paris(), "nrt-1 nrt-2"},
		{"the nearest has IPv6 alone", name(nil), with(func(n *Node) { n.Addresses = n.Addresses[1:] }, "fra"), paris(), "iad-1 iad-2"},
		{"one node of the nearest has IPv6 alone", name(func(d *dynamicName) { d.nodesPerAnswer = 1 }), with(func(n *Node) { n.Addresses = n.Addresses[1:] }, "fra-1"), paris(), "fra-2"},
		{"those with IPv4 are down", name(nil), append(excluded(ExcludedDead, "fra")[:2], with(func(n *Node) { n.Addresses = n.Addresses[1:] }, "iad", "nrt")[2:]...), paris(), "fra-1 fra-2"},
		{"cold", name(nil), with(func(n *Node) { n.Cold = true }, "fra-1"), paris(), "fra-2"},
		{"behind", name(nil), with(func(n *Node) { n.Lag = time.Minute }, "fra-2"), paris(), "fra-1"},
		{"behind within the bound", name(nil), with(func(n *Node) { n.Lag = 9 * time.Second }, "fra-2"), paris(), "fra-1 fra-2"},
		{"shedding everything", name(nil), with(func(n *Node) { n.Shed = 100 }, "fra"), paris(), "iad-1 iad-2"},
		{"one of two sheds: the other takes it", name(func(d *dynamicName) { d.nodesPerAnswer = 1 }), with(func(n *Node) { n.Shed = 100 }, "fra-1"), paris(), "fra-2"},
		{"all down: all", name(nil), excluded(ExcludedDead), paris(), "fra-1 fra-2"},
		{"all down: all but those taken out", name(nil), append(excluded(ExcludedByOperator, "fra")[:2], excluded(ExcludedDead, "iad", "nrt")[2:]...), paris(), "iad-1 iad-2"},
		{"all down: nothing", name(func(d *dynamicName) { d.whenDown = "nodata" }), excluded(ExcludedDead), paris(), ""},
		{"all down: fallback", name(func(d *dynamicName) {
			d.whenDown, d.fallback = "fallback", []netip.Addr{netip.MustParseAddr("203.0.113.80")}
		}), excluded(ExcludedDead), paris(), "203.0.113.80"},
		{"no nodes at all", name(nil), nil, paris(), ""},
	} {
		z := &zones{dynamicNames: []*dynamicName{c.d}, exclusionConfig: Leave{Lag: 10 * time.Second}}
		if got := pickNamesFromFleet(c.d, newFleet(z, c.nodes, nil), c.location, "203.0.113.0/24"); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// when_down: last returns the nodes that were healthy just before all of them failed.
func TestPickLastHealthy(t *testing.T) {
	d := &dynamicName{name: "www.cdn.example.", nodesPerAnswer: 6, sitesPerAnswer: 3, whenDown: "last"}
	z := &zones{dynamicNames: []*dynamicName{d}}
	nodes := threeSites()
	nodes[0].Excluded = ExcludedDead
	f := newFleet(z, nodes, nil)
	for i := range nodes {
		nodes[i].Excluded = ExcludedDead
	}
	f = newFleet(z, nodes, f)
	f = newFleet(z, nodes, f) // the list survives further rebuilds
	if got := pickNamesFromFleet(d, f, paris(), "203.0.113.0/24"); got != "fra-2 iad-1 iad-2 nrt-1 nrt-2" {
		t.Errorf("last known good are %q", got)
	}
}

// Clients are distributed by weight, a network always gets the same node, and removing a node moves
// only its own clients.
func TestPickDistributesByWeight(t *testing.T) {
	d := &dynamicName{name: "www.cdn.example.", nodesPerAnswer: 1, sitesPerAnswer: 1, whenDown: "all"}
	var nodes []Node
	weights := []int{100, 100, 200, 400}
	for i, w := range weights {
		nodes = append(nodes, Node{Name: fmt.Sprintf("fra-%d", i), Site: "fra", Weight: w, Addresses: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})}})
	}
	const networks = 8000
	count := map[string]int{}
	before := map[int]string{}
	for i := range networks {
		client := fmt.Sprintf("%d.%d.%d.0/24", 1+i%200, i/200%256, i%256)
		got := pickNames(d, nodes, paris(), client)
		before[i] = got
		count[got]++
		if again := pickNames(d, nodes, paris(), strings.Replace(client, ".0/24", ".77/32", 1)); i < 100 && again != got {
			t.Fatalf("%s is given %s, and one of its addresses %s", client, got, again)
		}
	}
	for i, w := range weights {
		share, want := float64(count[nodes[i].Name])/networks, float64(w)/800
		if math.Abs(share-want) > 0.02 {
			t.Errorf("%s has %.3f of the clients, want %.3f", nodes[i].Name, share, want)
		}
	}
	nodes[1].Excluded = ExcludedDead
	for i := range networks {
		client := fmt.Sprintf("%d.%d.%d.0/24", 1+i%200, i/200%256, i%256)
		if got := pickNames(d, nodes, paris(), client); before[i] != "fra-1" && got != before[i] {
			t.Fatalf("%s moved from %s to %s although its node stayed", client, before[i], got)
		}
	}
}

// A site sheds the given percentage of its clients. A network that is shed stays shed as the percentage
// grows.
func TestPickShedsConsistently(t *testing.T) {
	testlevel.SkipRace(t)
	if testing.Short() {
		t.Skip("a long simulation")
	}
	d := &dynamicName{name: "www.cdn.example.", nodesPerAnswer: 2, sitesPerAnswer: 1, whenDown: "all"}
	const networks = 4000
	gone := map[int]bool{}
	for _, shed := range []int{0, 10, 30, 60, 100} {
		nodes := threeSites()
		nodes[0].Shed, nodes[1].Shed = shed, shed
		moved := 0
		for i := range networks {
			got := pickNames(d, nodes, paris(), fmt.Sprintf("%d.%d.%d.0/24", 1+i%200, i/200%256, i%256))
			if here := got == "fra-1 fra-2"; !here && got != "iad-1 iad-2" {
				t.Fatalf("%q is neither the site nor the next", got)
			} else if !here {
				moved++
				gone[i] = true
			} else if gone[i] {
				t.Fatalf("network %d came back when the site shed more", i)
			}
		}
		if part := float64(moved) / networks * 100; math.Abs(part-float64(shed)) > 3 {
			t.Errorf("%d%% is shed, %.1f%% of the networks went", shed, part)
		}
	}
}

// For random fleets, an answer has an eligible node whenever one exists for its family, and no
// duplicates. Picking for both families, with reasons, gives the same nodes.
func TestPickProperties(t *testing.T) {
	seed := testseed.For(t)
	rnd := rand.New(rand.NewPCG(seed, 7))
	for range 3000 {
		nodes := threeSites()
		good, have := [numFamilies]int{}, [numFamilies]int{}
		for i := range nodes {
			if which := rnd.IntN(4); which < 2 {
				nodes[i].Addresses = nodes[i].Addresses[which : which+1]
			}
			nodes[i].Weight = rnd.IntN(3) * 50
			nodes[i].Shed = rnd.IntN(3) * rnd.IntN(51)
			if rnd.IntN(5) == 0 {
				nodes[i].Coordinates = nil
			}
			if rnd.IntN(2) == 0 {
				nodes[i].Excluded = []string{ExcludedDead, ExcludedDraining, ExcludedByOperator}[rnd.IntN(3)]
			}
			for _, a := range nodes[i].Addresses {
				family := map[bool]family{true: ipv4, false: ipv6}[a.Is4()]
				if have[family]++; nodes[i].Excluded == "" {
					good[family]++
				}
			}
		}
		rnd.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		d := &dynamicName{name: "www.", nodesPerAnswer: 1 + rnd.IntN(4), sitesPerAnswer: 1 + rnd.IntN(3), whenDown: []string{"all", "last", "nodata"}[rnd.IntN(3)]}
		f := newFleet(&zones{dynamicNames: []*dynamicName{d}}, nodes, nil)
		location := []geo.Location{paris(), boston(), {}, {Site: "nrt", Prefer: []string{"nrt"}}}[rnd.IntN(4)]
		client := netip.PrefixFrom(netip.AddrFrom4([4]byte{byte(rnd.IntN(256)), byte(rnd.IntN(256)), 1, 0}), rnd.IntN(33))
		both := pickNodes(&location, client, f, d, bothFamilies, new(reasonList))
		for _, asked := range [][]family{onlyIPv4, onlyIPv6} {
			family := asked[0]
			c := pickNodes(&location, client, f, d, asked, nil)
			nodes := c.nodes[family]
			if !slices.Equal(both.nodes[family], nodes) || len(c.nodes[1-family]) > 0 {
				t.Fatalf("seed %d: %v for both families, %v for %v", seed, both.nodes, c.nodes, family)
			}
			seen := map[int]bool{}
			for _, i := range nodes {
				if seen[i] || good[family] > 0 && f.nodes[i].exclusionReason != "" || f.nodes[i].Excluded == ExcludedByOperator || len(f.nodes[i].addresses[family]) == 0 {
					t.Fatalf("seed %d: %v of %+v", seed, nodes, f.sourceNodes)
				}
				seen[i] = true
			}
			down := good[family] == 0 && (good[1-family] == 0 || family == ipv4 && have[family] > 0)
			if good[family] > 0 && len(nodes) == 0 || len(nodes) > d.nodesPerAnswer || c.allNodesDown != down {
				t.Fatalf("seed %d: %d nodes of %d good, at most %d, down %v", seed, len(nodes), good[family], d.nodesPerAnswer, c.allNodesDown)
			}
		}
	}
}

// Two responders give the same answers for the same nodes, in any order.
func TestRespondersAgree(t *testing.T) {
	nodes := threeSites()
	other := slices.Clone(nodes)
	slices.Reverse(other)
	cfg := Config{Zones: []Zone{{Name: "cdn.example", NameServers: []string{"ns.example.net"}, Dynamic: []Dynamic{{Name: "www", Answers: 3, AnswerSites: 2}}}}}
	a, b := newTestResponder(t, cfg, &nodes), newTestResponder(t, cfg, &other)
	for i := range 200 {
		q := withSubnet(newQuery("www.cdn.example.", dns.TypeHTTPS), fmt.Sprintf("%d.%d.7.0/24", 1+i, i))
		x, y := exchange(t, a, q, "192.0.2.1", tcp), exchange(t, b, q, "198.51.100.1", tcp)
		if formatRRs(x.Answer) != formatRRs(y.Answer) || subnetOf(x).SourceScope != subnetOf(y).SourceScope {
			t.Fatalf("%v and %v", x, y)
		}
	}
}

// An HTTPS record advertises only the protocols and port that all nodes in the answer share.
func TestServiceRecords(t *testing.T) {
	nodes := threeSites()
	r := newTestResponder(t, Config{Zones: []Zone{{Name: "cdn.example", NameServers: []string{"ns.example.net"}, Dynamic: []Dynamic{{Name: "@"}, {Name: "plain", HTTPS: new(bool)}}}},
		Places: Places{Map: writeTempFile(t, "0.0.0.0/0 fra\n")}}, &nodes)
	for _, c := range []struct {
		name string
		edit func(*Node)
		want string
	}{
		{"all", func(*Node) {}, `1 . alpn="h3,h2" `},
		{"h3 fails its own probe", func(n *Node) { n.H3 = false }, `1 . alpn="h2" `},
		{"no h2", func(n *Node) { n.H2 = false }, `1 . alpn="h3" `},
		{"HTTP/1.1 alone", func(n *Node) { n.H2, n.H3 = false, false }, `1 . ipv4hint=`},
		{"ports differ", func(n *Node) { n.Port = 8443 }, ""},
		{"no HTTPS", func(n *Node) { n.HTTPS = false }, ""},
	} {
		nodes = threeSites()
		c.edit(&nodes[0])
		r.refreshFleet(time.Now())
		for _, qtype := range []uint16{dns.TypeHTTPS, dns.TypeSVCB} {
			m := exchange(t, r, newQuery("cdn.example.", qtype), "203.0.113.1", tcp)
			if got := formatRRs(m.Answer); (c.want == "") != (got == "") || !strings.Contains(got, c.want) {
				t.Errorf("%s: %q, want %q", c.name, got, c.want)
			}
			if c.want == "" {
				continue
			}
			// The hints must match the A and AAAA answers, in order.
			var a, aaaa []string
			for _, rr := range exchange(t, r, newQuery("cdn.example.", dns.TypeA), "203.0.113.1", tcp).Answer {
				a = append(a, rr.(*dns.A).A.String())
			}
			for _, rr := range exchange(t, r, newQuery("cdn.example.", dns.TypeAAAA), "203.0.113.1", tcp).Answer {
				aaaa = append(aaaa, rr.(*dns.AAAA).AAAA.String())
			}
			if want := fmt.Sprintf("ipv4hint=%q ipv6hint=%q", strings.Join(a, ","), strings.Join(aaaa, ",")); !strings.HasSuffix(formatRRs(m.Answer), want) {
				t.Errorf("%s: %q, want hints %q", c.name, formatRRs(m.Answer), want)
			}
		}
	}
	for i := range nodes {
		nodes[i].Port = 8443
		nodes[i].HTTPS = true
	}
	r.refreshFleet(time.Now())
	if got := formatRRs(exchange(t, r, newQuery("cdn.example.", dns.TypeHTTPS), "203.0.113.1", tcp).Answer); !strings.Contains(got, `port="8443"`) {
		t.Errorf("%q names no port", got)
	}
	if m := exchange(t, r, newQuery("plain.cdn.example.", dns.TypeHTTPS), "203.0.113.1", tcp); len(m.Answer) != 0 || len(m.Ns) != 1 {
		t.Errorf("HTTPS where it is off: %v", m)
	}
}
