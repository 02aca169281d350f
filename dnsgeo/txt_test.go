package dnsgeo

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

func TestTXTRecords(t *testing.T) {
	cfg, key := signedZone(t)
	cfg.Zones[0].Records = append(cfg.Zones[0].Records, `_both 300 TXT "stays"`, "_both 300 A 192.0.2.3", "_alias 300 CNAME www")
	cfg.ResponseLimits.Off = true
	r := newTestResponder(t, cfg, twoNodes())
	f := newFastPath(r)
	soon := time.Now().Add(time.Hour)
	texts := func(name string) []string {
		t.Helper()
		out := exchange(t, r, dnssecQuery(name, dns.TypeTXT, true), "192.0.2.1", udp)
		verifyRRsets(t, key, slices.Concat(out.Answer, out.Ns))
		raw, err := dnssecQuery(name, dns.TypeTXT, true).Pack()
		if err != nil {
			t.Fatal(err)
		}
		for range 2 { // the fast path sees it too
			fast := new(dns.Msg)
			if err := fast.Unpack(f.respond(nil, raw, netip.MustParseAddrPort("192.0.2.1:5353"), time.Now())); err != nil || len(fast.Answer) != len(out.Answer) || fast.Rcode != out.Rcode {
				t.Errorf("%v, %v, want %v", err, fast, out)
			}
		}
		if len(out.Answer) == 0 {
			return []string{dns.RcodeToString[out.Rcode]}
		}
		var all []string
		for _, rr := range out.Answer {
			if txt, ok := rr.(*dns.TXT); ok {
				all = append(all, txt.Txt[0])
			}
		}
		return all
	}
	all := map[string]TXTRecord{} // the current records, by value
	put := func(name string, values ...string) {
		t.Helper()
		for _, v := range values {
			one := TXTRecord{Name: name, Value: v, Expires: soon}
			if err := r.CheckTXT(&one, time.Now()); err != nil {
				t.Fatal(err)
			}
			all[v] = one
		}
		r.SetTXTRecords(slices.Collect(maps.Values(all)))
	}
	const name = "_acme-challenge.new.example.com."
	if got := texts(name); got[0] != "NXDOMAIN" {
		t.Errorf("before: %q", got)
	}
	put("_Acme-Challenge.New.example.com", `t"wo\`, "one")
	if got := texts(name); !slices.Equal(got, []string{"one", `t\"wo\\`}) {
		t.Errorf("%q", got)
	}
	if got := texts("new.example.com."); got[0] != "NOERROR" {
		t.Errorf("the name above: %q", got)
	}
	// A record below a wildcard does not hide the wildcard's names.
	put("_acme-challenge.x.cdn.example.com", "wild")
	if got := texts("_acme-challenge.x.cdn.example.com."); !slices.Equal(got, []string{"wild"}) {
		t.Errorf("%q", got)
	}
	if out := exchange(t, r, newQuery("x.cdn.example.com.", dns.TypeA), "192.0.2.1", udp); len(out.Answer) == 0 {
		t.Errorf("a name below a wildcard is gone: %v", out)
	}
	// Temporary records are merged with the zone's own.
	put("_both.example.com", "more")
	if got := texts("_both.example.com."); !slices.Equal(got, []string{"stays", "more"}) {
		t.Errorf("%q", got)
	}
	if out := exchange(t, r, newQuery("_both.example.com.", dns.TypeA), "192.0.2.1", udp); len(out.Answer) != 1 {
		t.Errorf("%v", out)
	}
	// They survive a reload.
	if err := r.Apply(cfg); err != nil {
		t.Fatal(err)
	}
	if got := texts(name); len(got) != 2 || len(r.txtRecords) != 4 {
		t.Errorf("after a reload: %q", got)
	}
	delete(all, "one")
	delete(all, `t"wo\`)
	put("_both.example.com", "more")
	if got := texts(name); got[0] != "NXDOMAIN" {
		t.Errorf("after it was deleted: %q", got)
	}
	r.expireTXTRecords(soon.Add(-time.Second))
	if len(r.txtRecords) != 2 {
		t.Errorf("%v", r.txtRecords)
	}
	r.expireTXTRecords(soon)
	if len(r.txtRecords) != 0 {
		t.Errorf("not expired: %v", r.txtRecords)
	}
	if got := texts("_both.example.com."); !slices.Equal(got, []string{"stays"}) {
		t.Errorf("%q", got)
	}
}

func TestResolversKeepNoACMEChallenge(t *testing.T) {
	cfg, key := signedZone(t)
	cfg.Zones[0].Records = append(cfg.Zones[0].Records, `_acme-challenge.both 300 TXT "static"`, `_both 300 TXT "static"`)
	cfg.ResponseLimits.Off = true
	r := newTestResponder(t, cfg, twoNodes())
	for _, test := range []struct {
		name    string
		records int
		ttl     uint32
	}{
		{"_acme-challenge.example.com.", 1, 0},
		{"_ACME-Challenge.shop.example.org.example.com.", 1, 0},
		{"_acme-challenge.both.example.com.", 2, 0},
		{"_acme-challenges.example.com.", 1, 30},
		{"_both.example.com.", 2, 30},
	} {
		r.SetTXTRecords([]TXTRecord{{Name: test.name, Value: "temporary", Expires: time.Now().Add(time.Hour)}})
		answer := exchange(t, r, dnssecQuery(test.name, dns.TypeTXT, true), "192.0.2.1", udp).Answer
		verifyRRsets(t, key, answer)
		if len(answer) != test.records+1 {
			t.Errorf("%s: got %v, want %d records and a signature", test.name, answer, test.records)
		}
		for _, record := range answer {
			if record.Header().Ttl != test.ttl {
				t.Errorf("got %v, want a TTL of %d", record, test.ttl)
			}
		}
	}
}

func TestInvalidTXTRecords(t *testing.T) {
	cfg, _ := signedZone(t)
	cfg.Zones[0].Records = append(cfg.Zones[0].Records, "_alias 300 CNAME www")
	r := newTestResponder(t, cfg, twoNodes())
	good := TXTRecord{Name: "_x.example.com", Value: "v", Expires: time.Now().Add(time.Hour)}
	for _, tt := range []struct {
		name   string
		change func(*TXTRecord)
		want   string
	}{
		{"no underscore", func(x *TXTRecord) { x.Name = "www.example.com" }, "begin with an underscore"},
		{"no name", func(x *TXTRecord) { x.Name = "_" + strings.Repeat("a", 64) + ".example.com" }, "not a valid name for temporary TXT"},
		{"another zone", func(x *TXTRecord) { x.Name = "_x.example.org" }, "not in any configured zone"},
		{"an alias", func(x *TXTRecord) { x.Name = "_alias.example.com" }, "a CNAME or is delegated"},
		{"delegated", func(x *TXTRecord) { x.Name = "_x.sub.example.com" }, "a CNAME or is delegated"},
		{"a long name", func(x *TXTRecord) { x.Name = "_" + strings.Repeat("a.", 110) + "example.com" }, "is too long"},
		{"no value", func(x *TXTRecord) { x.Value = "" }, "is not a valid TXT value"},
		{"a long value", func(x *TXTRecord) { x.Value = strings.Repeat("x", 256) }, "is not a valid TXT value"},
		{"a line break", func(x *TXTRecord) { x.Value = "a\nb" }, "is not a valid TXT value"},
		{"in the past", func(x *TXTRecord) { x.Expires = time.Now() }, "30 days"},
		{"for ever", func(x *TXTRecord) { x.Expires = time.Now().Add(31 * 24 * time.Hour) }, "30 days"},
	} {
		record := good
		tt.change(&record)
		if err := r.CheckTXT(&record, time.Now()); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.name, err, tt.want)
		}
	}
	// Records from other nodes are limited per name and in total, and refusals are counted.
	received := []TXTRecord{{Name: "_x", Value: "no name of ours", Expires: good.Expires}, {Name: "www.example.com", Value: "v", Expires: good.Expires}, good, good}
	for n := range TXTValuesMax {
		received = append(received, TXTRecord{Name: "_x.example.com", Value: fmt.Sprint(n), Expires: good.Expires})
	}
	r.SetTXTRecords(received)
	if got := r.stats.TXTRefused.Load(); got != 2 || len(r.txtRecords) != TXTValuesMax+1 {
		t.Errorf("%d refused, %d kept", got, len(r.txtRecords))
	}
	out := exchange(t, r, newQuery("_x.example.com.", dns.TypeTXT), "192.0.2.1", tcp)
	if len(out.Answer) != TXTValuesMax {
		t.Errorf("%d records of one name", len(out.Answer))
	}
	received = received[:0]
	for n := range TXTRecordsMax + 5 {
		received = append(received, TXTRecord{Name: fmt.Sprintf("_x%d.example.com", n), Value: "v", Expires: good.Expires})
	}
	r.SetTXTRecords(received)
	if got := r.stats.TXTRefused.Load(); got != 7 || len(r.txtRecords) != TXTRecordsMax {
		t.Errorf("%d refused, %d kept", got, len(r.txtRecords))
	}
	// A record from another node does not override a local CNAME.
	r.SetTXTRecords([]TXTRecord{{Name: "_alias.example.com", Value: "v", Expires: good.Expires}})
	if out := exchange(t, r, newQuery("_alias.example.com.", dns.TypeTXT), "192.0.2.1", udp); len(out.Answer) == 0 || out.Answer[0].Header().Rrtype != dns.TypeCNAME {
		t.Errorf("%v", out)
	}
}
