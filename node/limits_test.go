package node

import (
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/admin"
	"edgecdn/admin/view"
	"edgecdn/cache/store"
	"edgecdn/config"
	"edgecdn/node/metrics"
	"edgecdn/server/gate"
)

// hasKey reports whether a configuration type has the key with this path.
func hasKey(t reflect.Type, path []string) bool {
	switch {
	case len(path) == 0:
		return true
	case t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice:
		return hasKey(t.Elem(), path)
	case t.Kind() == reflect.Map:
		return hasKey(t.Elem(), path[1:])
	}
	return t.Kind() == reflect.Struct && slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		name, option, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		return name == path[0] && hasKey(f.Type, path[1:]) || option == "inline" && hasKey(f.Type, path)
	})
}

func TestLimitsNameRealCountersAndKeys(t *testing.T) {
	n, _ := startNode(t, func(http.ResponseWriter, *http.Request) {})
	var samples []admin.Sample
	n.emitMetrics(func(s admin.Sample) { samples = append(samples, s) })
	for _, l := range monitoredLimits {
		if !slices.ContainsFunc(samples, func(s admin.Sample) bool { _, ok := l.match(&s); return ok && s.Kind == admin.Counter }) {
			t.Errorf("no counter %s with the label value %q", l.metric, l.labelValue)
		}
		for _, key := range regexp.MustCompile(`\w+(\.\w+)+`).FindAllString(l.remedy, -1) {
			if !hasKey(reflect.TypeFor[config.Config](), strings.Split(key, ".")) {
				t.Errorf("%s: no key %s", l.metric, key)
			}
		}
	}

	addresses, _ := n.server.Addresses()
	req, _ := http.NewRequest(http.MethodGet, "http://"+addresses[0], nil)
	req.Header["X-Many"], req.Close = make([]string, 300), true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if all := n.problems(); !slices.ContainsFunc(all, func(p view.Problem) bool { return strings.Contains(p.Detail, "server.limits.header_fields") }) {
		t.Errorf("problems after %s: %+v", resp.Status, all)
	}
}

func TestFallbackToRenoIsAProblem(t *testing.T) {
	n, _ := startNode(t, func(http.ResponseWriter, *http.Request) {})
	warns := func() bool {
		return slices.ContainsFunc(n.problems(), func(p view.Problem) bool { return strings.Contains(p.What, "cannot use BBR") })
	}
	stats := n.server.Stats().Congestion
	if stats.Reno.Add(1); warns() {
		t.Error("a warning although Reno was configured")
	}
	if stats.Fallback.Add(1); !warns() {
		t.Errorf("no warning: %+v", n.problems())
	}
}

func TestLimitIsShownWhileItIsReached(t *testing.T) {
	var w limitMonitor
	start := time.Now()
	for _, step := range []struct {
		second int
		total  uint64
		want   string
	}{{0, 0, ""}, {10, 1, "1 time"}, {60, 5, "5 times"}, {120, 5, "5 times"}, {121, 5, ""}, {200, 7, "2 times"}, {210, 3, "3 times"}} {
		got := ""
		for _, p := range w.problems(func(emit metrics.Emitter) {
			emit.Counter("edge_origin_lasting_refused_total", "", step.total, admin.Label{Name: "origin", Value: "web"})
			emit.Counter("edge_origin_refused_total", "", step.total, admin.Label{Name: "origin", Value: "queue_full"}, admin.Label{Name: "reason", Value: "unavailable"})
		}, start.Add(time.Duration(step.second)*time.Second)) {
			got += strings.TrimSuffix(p.Detail, "; raise origins.web.lasting")
		}
		if got != step.want {
			t.Errorf("second %d: %q, want %q", step.second, got, step.want)
		}
	}
}

func TestRefusalForAShareIsNotShownAsLowMemory(t *testing.T) {
	var stats gate.Stats
	var w limitMonitor
	shown := func() (lines []string) {
		for _, p := range w.problems(func(emit metrics.Emitter) { emit.Server(&stats) }, time.Now()) {
			count, _, _ := strings.Cut(p.Detail, ";")
			lines = append(lines, p.What+", "+count)
		}
		return lines
	}
	stats.MemoryShares.Refused.Add(3)
	want := []string{"requests are refused: a client or an origin holds its whole share of the memory, 3 times"}
	if got := shown(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	stats.MemoryRefused.Add(2)
	want = append(want, "requests are refused: memory is low, 2 times")
	if got := shown(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDamageIsShownForAnHour(t *testing.T) {
	var w limitMonitor
	start := time.Now()
	for _, step := range []struct{ minute, want int }{{0, 3}, {60, 3}, {61, 0}} {
		all := w.problems(func(emit metrics.Emitter) {
			emit.Directory(&store.DirectoryStats{Path: "/d", SegmentsLost: 1, ChecksumErrors: 2, Emptied: 1})
		}, start.Add(time.Duration(step.minute)*time.Minute))
		if len(all) != step.want || slices.ContainsFunc(all, func(p view.Problem) bool { return !strings.Contains(p.What, " /d ") }) {
			t.Errorf("minute %d: %+v", step.minute, all)
		}
	}
}

func TestOneOffMetricsAreMonitored(t *testing.T) {
	for _, metric := range oneOffMetrics {
		if !slices.ContainsFunc(monitoredLimits, func(l limit) bool { return l.metric == metric }) {
			t.Errorf("%s is in oneOffMetrics, want it in monitoredLimits too", metric)
		}
	}
}

func TestRefusalsFadeAndDamageDoesNot(t *testing.T) {
	for metric, fades := range map[string]bool{
		"edge_cache_fills_refused_total": true, "edge_access_log_dropped_total": true,
		"edge_store_disk_emptied_total": false, "edge_purge_not_durable_total": false,
	} {
		var monitor limitMonitor
		start := time.Now()
		for _, second := range []int{0, 9, 10, 20} {
			total := float64(1 + second/20) // it grows again at the last step
			samples := func(emit metrics.Emitter) { emit(admin.Sample{Name: metric, Value: total}) }
			got := monitor.problems(samples, start.Add(time.Duration(second)*time.Second))
			if want := fades && second == 10; len(got) != 1 || got[0].Fading != want {
				t.Errorf("%s after %d s: got %+v, want one problem with Fading %v", metric, second, got, want)
			}
		}
	}
}
