package txt

import (
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/admin"
	"edgecdn/cluster"
	"edgecdn/dnsgeo"
)

// Without a cluster, Put replaces the records of a name, Add and Present keep them, and both the
// per-name and the total limit apply.
func TestTXTRecordsWithoutCluster(t *testing.T) {
	responder, err := dnsgeo.New(dnsgeo.Config{Zones: []dnsgeo.Zone{{Name: "cdn.example", NameServers: []string{"ns.cdn.example"}}}}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var records Records
	records.Open(nil, responder)
	until := time.Now().Add(time.Hour).UTC()
	put := func(name string, values ...string) error {
		return records.Put(admin.TXTRecord{Name: name, Values: values, Expires: until})
	}
	want := func(what string, expected ...string) {
		t.Helper()
		var got []string
		for _, r := range records.All() {
			got = append(got, r.Name+" "+fmt.Sprint(len(r.Values)))
		}
		if diff := cmp.Diff(expected, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", what, diff)
		}
	}
	for _, err := range []error{put("_a.cdn.example", "1", "2"), put("_A.cdn.example.", "2", "3", "4"), put("_b.cdn.example", "1")} {
		if err != nil {
			t.Fatal(err)
		}
	}
	want("replaced", "_a.cdn.example. 3", "_b.cdn.example. 1")
	for range 2 {
		if err := records.Add(admin.TXTRecord{Name: "_c.cdn.example", Values: []string{"1"}, Expires: until}); err != nil {
			t.Fatal(err)
		}
	}
	if err := records.Add(admin.TXTRecord{Name: "_c.cdn.example", Values: []string{"2"}, Expires: until}); err != nil {
		t.Fatal(err)
	}
	want("added", "_a.cdn.example. 3", "_b.cdn.example. 1", "_c.cdn.example. 2")
	if _, err := records.Delete("_c.cdn.example"); err != nil {
		t.Fatal(err)
	}
	for _, value := range []string{"x", "y"} {
		if err := records.Present(t.Context(), "_b.cdn.example.", value); err != nil {
			t.Fatal(err)
		}
	}
	if err := records.CleanUp("_b.cdn.example.", "x"); err != nil {
		t.Fatal(err)
	}
	want("proofs stand beside others", "_a.cdn.example. 3", "_b.cdn.example. 2")
	for _, c := range []struct {
		err  error
		want string
	}{
		{put("_a.cdn.example"), "no values"},
		{put("_a.cdn.example", make([]string, dnsgeo.TXTValuesMax+1)...), "not a valid TXT value"},
		{put("_a.example.org", "1"), "not in any configured zone"},
		{records.Present(t.Context(), "www.cdn.example", "1"), "underscore"},
	} {
		if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("%v, want %s", c.err, c.want)
		}
	}
	for i := range dnsgeo.TXTValuesMax + 1 {
		err = records.Present(t.Context(), "_c.cdn.example", fmt.Sprint(i))
	}
	if err == nil || !strings.Contains(err.Error(), "too many") {
		t.Errorf("the 65th of a name: %v", err)
	}
	var more []dnsgeo.TXTRecord
	for i := len(records.list()); i < dnsgeo.TXTRecordsMax; i++ {
		more = append(more, dnsgeo.TXTRecord{Name: fmt.Sprintf("_%d.cdn.example.", i), Value: "v", Expires: until})
	}
	if err := records.setAndDelete(more, nil); err != nil {
		t.Fatal(err)
	}
	err = put("_d.cdn.example", "v")
	if err == nil || !strings.Contains(err.Error(), "delete some") || len(records.list()) != dnsgeo.TXTRecordsMax {
		t.Errorf("with %d records: %v", len(records.list()), err)
	}
	if existed, err := records.Delete("_a.cdn.example"); !existed || err != nil {
		t.Error(existed, err)
	}
	if existed, err := records.Delete("_a.cdn.example"); existed || err != nil {
		t.Error("deleted twice", err)
	}
	if err := put("_a.cdn.example", "again"); err != nil {
		t.Error("no room after a delete:", err)
	}
}

// An ACME challenge waits for all live peers to have the record, but not for unreachable ones.
func TestUnsyncedMembers(t *testing.T) {
	created := time.Now()
	before, after := created.Add(-time.Second), created.Add(time.Second)
	members := []cluster.Member{
		{Name: "self", Self: true, Status: cluster.Alive},
		{Name: "has", Status: cluster.Alive, FactsSyncedAt: after},
		{Name: "had others", Status: cluster.Alive, FactsSyncedAt: before},
		{Name: "new", Status: cluster.Alive},
		{Name: "silent", Status: cluster.Suspect, FactsSyncedAt: before},
		{Name: "dead", Status: cluster.Dead},
		{Name: "left", Status: cluster.Left},
		{Name: "gone", Status: cluster.Alive, DeclaredGone: true},
	}
	if diff := cmp.Diff([]string{"had others", "new"}, unsyncedMembers(members, created)); diff != "" {
		t.Error(diff)
	}
}

func TestChallengeRecordNeedsNoDisk(t *testing.T) {
	cfg := cluster.Config{Name: "a", Listen: "127.0.0.1:0", Secrets: []string{strings.Repeat("secret", 4)}, Dir: t.TempDir() + "/cluster"}
	c, err := cluster.New(cfg.WithDefaults(), cluster.Hooks{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := os.RemoveAll(cfg.Dir); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cfg.Dir, nil, 0o600); err != nil { // nothing can be saved below it
		t.Fatal(err)
	}
	var records Records
	records.Open(c, nil)
	err = records.add(dnsgeo.TXTRecord{Name: "_acme-challenge.cdn.example.", Value: "x", Expires: time.Now().Add(challengeLifetime)})
	if got := records.All(); err != nil || len(got) != 1 {
		t.Errorf("records %v and error %v, want one record and no error", got, err)
	}
}
