package dnsgeo

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"edgecdn/internal/sitefile"
)

// zonesWithFiles returns a parent zone, and below it a signed zone whose file and keys exist.
func zonesWithFiles(t *testing.T) (cfg Config, file, keys string) {
	file = writeTempFile(t, "mail A 192.0.2.25\n")
	keys = filepath.Join(t.TempDir(), "keys")
	if _, err := AddKey(keys, "shop.example.com", signTime); err != nil {
		t.Fatal(err)
	}
	servers := []string{"ns.example.net"}
	shop := Zone{
		Name: "shop.example.com", NameServers: servers, File: file, DNSSEC: DNSSEC{Keys: keys},
		Records: []string{"inline A 192.0.2.2"}, Dynamic: []Dynamic{{Name: "www"}},
	}
	parent := Zone{Name: "example.com", NameServers: servers, Records: []string{"other A 192.0.2.1"}}
	return Config{Zones: []Zone{parent, shop}, Tolerance: sitefile.Fault.IsUnreadable}, file, keys
}

// moveAway removes a file, and returns a function that restores it.
func moveAway(t *testing.T, path string) (restore func()) {
	rename := func(from, to string) {
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
	rename(path, path+".away")
	return func() { rename(path+".away", path) }
}

func wantRcode(t *testing.T, r *Responder, name string, qtype uint16, rcode int) {
	t.Helper()
	for _, q := range []*dns.Msg{newQuery(name, qtype), dnssecQuery(name, qtype, false)} {
		m := exchange(t, r, q, "192.0.2.9", tcp)
		hasRecords := len(m.Answer)+len(m.Ns) > 0
		if m.Rcode != rcode || hasRecords != (rcode == dns.RcodeSuccess) {
			t.Errorf("%s %s: got\n%v\nwant %s", name, dns.Type(qtype), m, dns.RcodeToString[rcode])
		}
	}
}

func wantFault(t *testing.T, r *Responder, path string, hasSubstitute bool) {
	t.Helper()
	faults := slices.Collect(r.FileFaults())
	if path == "" && len(faults) == 0 {
		return
	}
	if len(faults) != 1 || faults[0].Path != path || faults[0].HasSubstitute != hasSubstitute {
		t.Errorf("got the faults %v, want %q, with a substitute: %v", faults, path, hasSubstitute)
	}
}

// pollFiles checks the files often enough to find a change stable.
func pollFiles(r *Responder) {
	r.reloadZones()
	r.reloadZones()
}

func TestZoneWithoutItsFilesFailsAlone(t *testing.T) {
	cfg, file, keys := zonesWithFiles(t)
	restoreFile := moveAway(t, file)
	restoreKeys := moveAway(t, keys)
	r := newTestResponder(t, cfg, twoNodes())
	wantFailure := func(missing string) {
		t.Helper()
		wantFault(t, r, missing, false)
		wantRcode(t, r, "other.example.com.", dns.TypeA, dns.RcodeSuccess)
		for _, label := range []string{"", "mail.", "inline.", "www.", "unknown."} {
			for _, qtype := range []uint16{dns.TypeA, dns.TypeSOA, dns.TypeDNSKEY, dns.TypeANY} {
				wantRcode(t, r, label+"shop.example.com.", qtype, dns.RcodeServerFailure)
			}
		}
		_, err := r.Locate("192.0.2.9", "www.shop.example.com")
		if err == nil || !strings.Contains(err.Error(), "lacks a file") {
			t.Errorf("Locate: got %v, want the cause", err)
		}
	}
	wantFailure(file)
	if err := r.Apply(cfg); err != nil {
		t.Fatal(err)
	}
	wantFailure(file)

	restoreFile()
	pollFiles(r)
	wantFailure(keys) // unsigned answers would be bogus

	restoreKeys()
	pollFiles(r)
	r.refreshFleet(signTime)
	wantFault(t, r, "", false)
	for _, label := range []string{"mail.", "inline.", "www."} {
		wantRcode(t, r, label+"shop.example.com.", dns.TypeA, dns.RcodeSuccess)
	}
}

func TestReloadKeepsAZoneWhoseFileHasGone(t *testing.T) {
	cfg, file, keys := zonesWithFiles(t)
	r := newTestResponder(t, cfg, twoNodes())
	for _, path := range []string{file, keys} {
		restore := moveAway(t, path)
		for range 2 {
			if err := r.Apply(cfg); err != nil {
				t.Fatal(err)
			}
		}
		wantFault(t, r, path, true)
		changed := cfg
		changed.Zones = slices.Clone(cfg.Zones)
		changed.Zones[1].Records = nil
		if err := r.Apply(changed); err == nil {
			t.Error("a change to the zone was accepted, but cannot take effect")
		}
		wantRcode(t, r, "mail.shop.example.com.", dns.TypeA, dns.RcodeSuccess)
		wantRcode(t, r, "www.shop.example.com.", dns.TypeA, dns.RcodeSuccess)
		restore()
		pollFiles(r)
		wantFault(t, r, "", false)
	}
}

func TestMistakesOfAZoneWithoutFilesAreNotTolerated(t *testing.T) {
	cfg, _, _ := zonesWithFiles(t)
	cfg.Tolerance = func(sitefile.Fault) bool { return true }
	cfg.Zones[0].Dynamic = []Dynamic{{Name: "other"}}
	if _, err := New(cfg, discardLogger()); err == nil {
		t.Error("a name is both static and dynamic")
	}
}
