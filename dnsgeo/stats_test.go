package dnsgeo

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"
)

// answerCounts returns the nonzero answer counters by zone, site and country.
func answerCounts(s *Stats) map[string]uint64 {
	all := map[string]uint64{}
	for _, z := range s.Zones() {
		for qtype := range z.Answers {
			for rcode := range z.Answers[qtype] {
				if n := z.Answers[qtype][rcode].Load(); n > 0 {
					all[fmt.Sprintf("zone %q %s %s", z.Name, TypeLabel(qtype), RcodeLabel(rcode))] = n
				}
			}
		}
	}
	for _, site := range s.Sites() {
		if n := site.Answers.Load(); n > 0 {
			all["site "+site.Name] = n
		}
	}
	s.Countries(func(code string, n uint64) { all[fmt.Sprintf("country %q", code)] = n })
	return all
}

// Both paths count answers by zone, type, rcode, site and country. Unknown zones and types do not
// create new labels.
func TestStats(t *testing.T) {
	nodes := threeSites()
	cfg := fullConfig()
	cfg.Zones[0].Dynamic = []Dynamic{{Name: "geo"}}
	cfg.ResponseLimits.Off = true
	r := newTestResponder(t, cfg, &nodes)
	f := newFastPath(r)
	send := func(times int, name string, qtype uint16, network string) {
		for range times {
			m := newQuery(name, qtype)
			if network != "" {
				withSubnet(m, network)
			}
			f.send(t, m, "192.0.2.1")
		}
	}
	send(5, "geo.cdn.example.", dns.TypeA, "133.1.0.0/16") // Japan
	send(4, "geo.cdn.example.", dns.TypeAAAA, "10.0.0.0/8")
	send(3, "www.cdn.example.", dns.TypeA, "")
	for i := range 300 {
		send(1, fmt.Sprintf("x%d.cdn.example.", i), uint16(1000+i), "")
		send(1, fmt.Sprintf("x%d.example.org.", i), dns.TypeA, "")
	}
	got := answerCounts(&r.stats)
	sites := got["site fra"] + got["site iad"] + got["site nrt"]
	for _, site := range []string{"site fra", "site iad", "site nrt"} {
		delete(got, site) // a hash decides the site of unlocated clients
	}
	want := map[string]uint64{
		`zone "cdn.example." A NOERROR`: 8, `zone "cdn.example." AAAA NOERROR`: 4, `zone "cdn.example." other NXDOMAIN`: 300,
		`zone "" A REFUSED`: 300, `country "JP"`: 5, `country ""`: 4,
	}
	if diff := cmp.Diff(want, got); diff != "" || sites != 9 {
		t.Errorf("%d of sites; -want +got:\n%s", sites, diff)
	}
	if n := r.stats.Subnets.Load(); n != 9 {
		t.Errorf("%d queries told a network", n)
	}
	// Answers without an eligible node are counted too.
	for i := range nodes {
		nodes[i].Excluded = ExcludedDead
	}
	r.refreshFleet(time.Now())
	send(2, "geo.cdn.example.", dns.TypeA, "")
	if n := r.stats.Down.Load(); n != 2 {
		t.Errorf("%d answers without a node that is well", n)
	}
}

// The number of distinct site names is limited.
func TestStatsBounded(t *testing.T) {
	var s Stats
	for i := range statsNamesMax + 500 {
		s.site(fmt.Sprint(i)).Answers.Add(1)
	}
	if n := len(s.Sites()); n != statsNamesMax+1 || s.site("one more").Name != "other" || s.site("7").Name != "7" {
		t.Errorf("%d sites are told apart", n)
	}
}
