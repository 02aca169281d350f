package dnsgeo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/maxmind/mmdbwriter/mmdbtype"
	"github.com/miekg/dns"

	"edgecdn/internal/textfiletest"
)

func TestReloadWithEqualSizeAndModTime(t *testing.T) {
	for _, inPlace := range []bool{false, true} {
		zone, table := writeTempFile(t, "www A 192.0.2.1\n"), writeTempFile(t, "198.51.100.0/24 fra\n")
		database := filepath.Join(t.TempDir(), "city.mmdb")
		writeDatabase(t, database+".next", "City", map[string]mmdbtype.Map{"192.0.2.0/24": cityRecord("CL", "SA", -33.4, -70.7)})
		writeDatabase(t, database, "City", map[string]mmdbtype.Map{"192.0.2.0/24": cityRecord("FR", "EU", 48.9, 2.4)})
		next, err := os.ReadFile(database + ".next")
		if err != nil {
			t.Fatal(err)
		}
		r := newTestResponder(t, Config{
			Zones:  []Zone{{Name: "z.example", NameServers: []string{"ns.example.net"}, File: zone, Dynamic: []Dynamic{{Name: "geo"}}}},
			Places: Places{Map: table, Databases: []string{database}},
		}, new(threeSites()))
		poll := func() {
			for range 3 {
				r.reloadLocator()
				r.reloadZones()
			}
		}
		for i, file := range [][2]string{{zone, "www A 192.0.2.2"}, {table, "198.51.100.0/24 nrt"}, {database, string(next)}} {
			textfiletest.Replace(t, file[0], file[1], inPlace)
			poll()
			if err := os.Link(file[0], file[0]+".backup"); err != nil { // changes only the ctime
				t.Fatal(err)
			}
			if poll(); r.stats.Rereads.Load() != uint64(i+1) {
				t.Fatalf("in place %v: %d reloads after %d replacements", inPlace, r.stats.Rereads.Load(), i+1)
			}
		}
		if got := formatRRs(exchange(t, r, newQuery("www.z.example.", dns.TypeA), "192.0.2.1", udp).Answer); !strings.HasSuffix(got, "192.0.2.2") {
			t.Errorf("in place %v: the zone answers %q", inPlace, got)
		}
		for client, want := range map[string]string{"198.51.100.1": "nrt", "192.0.2.1": "CL"} {
			if l, err := r.Locate(client, ""); err != nil || l.Location.Site+l.Location.Country != want {
				t.Errorf("in place %v: %s is at %+v, %v, want %s", inPlace, client, l, err, want)
			}
		}
	}
}
