package route

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// hostsSharingRoutes returns hosts with their own origins, one list of routes, and a rule for every request.
func hostsSharingRoutes(hostCount, routeCount int) (hosts []Host) {
	var routes []Path
	for i := range routeCount {
		routes = append(routes, Path{Path: fmt.Sprintf("/%d/*", i)})
	}
	rules := []Rule{{BodyBytes: 1}}
	for i := range hostCount {
		name := fmt.Sprintf("h%d.test", i)
		hosts = append(hosts, Host{Names: []string{name}, Origin: name, Routes: routes, Rules: rules})
	}
	return hosts
}

// requestEveryRoute checks that each host serves each route with its own origin.
func requestEveryRoute(t *testing.T, table *Table, hosts []Host) {
	for _, h := range hosts {
		for _, configured := range h.Routes {
			request := get(configured.Path)
			request.Host = h.Names[0]
			_, r := outcome(table, request)
			if r.Pattern != configured.Path || r.Origin != h.Origin || r.BodyBytes != 1 {
				t.Errorf("%s%s got %s at %s, want its own route and origin", h.Origin, configured.Path, r.Pattern, r.Origin)
			}
		}
	}
}

func TestTableKeepsALimitedNumberOfRoutes(t *testing.T) {
	hosts := hostsSharingRoutes(4, 50)
	table := newTable(t, hosts...)
	table.kept.limit -= spareRoutesMax
	stats := new(Stats)
	table.SetStats(stats)
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() { requestEveryRoute(t, table, hosts) })
	}
	clients.Wait()
	kept, combined := 0, 0
	for h := range table.hosts {
		combined += h.rules.combinedCount
		for i := range h.compiled {
			if h.compiled[i].Load() != nil {
				kept++
			}
		}
	}
	if kept != 4+50 || combined > kept || stats.Dropped.Load() < 200-54 {
		t.Errorf("%d routes and %d combinations are kept, and %d dropped; want 54, at most 54, and at least 146",
			kept, combined, stats.Dropped.Load())
	}
}

func TestRoutesThatAreNotSharedAreNeverDropped(t *testing.T) {
	hosts := hostsSharingRoutes(3, 20)
	for i := range hosts {
		hosts[i].Routes = hostsSharingRoutes(1, 20)[0].Routes
	}
	table := newTable(t, hosts...)
	table.kept.limit -= spareRoutesMax
	requestEveryRoute(t, table, hosts)
	if dropped := table.kept.stats.Dropped.Load(); dropped != 0 {
		t.Errorf("%d routes were dropped, want none", dropped)
	}
}

func TestSettingsReachRoutesThatWereCompiledEarlier(t *testing.T) {
	hosts := hostsSharingRoutes(2, 2)
	table := newTable(t, hosts...)
	rules := KeyRulesOf(hosts)
	rules[1].Since.All = 7
	request := get("/1/a")
	request.Host = "h1.test"
	requestEveryRoute(t, table, hosts)
	table.SetKeysSince(rules)
	if _, r := outcome(table, request); r.KeysSince.All != 7 {
		t.Errorf("the keys are valid since %d, want 7", r.KeysSince.All)
	}
	table.SetVersions(func(*Route) func(string) string { return func(string) string { return "v1" } })
	if _, r := outcome(table, request); !r.ServesSite() {
		t.Error("the route has no published site, want the host's")
	}
}

func TestRoutesAreCompiledWithoutTheirFiles(t *testing.T) {
	page := filepath.Join(t.TempDir(), "outage.html")
	if err := os.WriteFile(page, []byte("back soon"), 0o600); err != nil {
		t.Fatal(err)
	}
	hosts := hostsSharingRoutes(2, 2)
	hosts[1].Fallback.Page = page
	table := newTable(t, hosts...)
	if err := os.Remove(page); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"h0.test": "", "h1.test": "back soon"} {
		request := get("/1/a")
		request.Host = name
		_, r := outcome(table, request)
		if got, _ := r.OutagePage(503); got.Body != want {
			t.Errorf("%s has the outage page %q, want %q", name, got.Body, want)
		}
	}
}
