package e2e

// These tests cause failures, and check that edge status or an alert names the cause.
// TestCommandsSeeAllNodes covers an origin that is down; TestFullDisk and TestDNSFenced cover full
// disks.

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

// The test extrapolates the counters of real nodes, before and after a deploy, to several simulated
// hours. The shipped alert rules can then be evaluated without waiting.
func TestIncidentDeployAddsSetCookie(t *testing.T) {
	full(t)
	t.Parallel()
	requireProgram(t, "promtool")
	var deployed atomic.Bool
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		if deployed.Load() {
			w.Header().Set("Set-Cookie", "session=1")
		}
		io.WriteString(w, "page")
	}))
	defer origin.Close()
	nodes := startCluster(t, origin.URL, 2)
	sent := 0
	// visit sends one simulated minute of requests, and returns the counters once they include those
	// requests.
	visit := func() (counters map[string]int) {
		for i := range 200 {
			req, _ := http.NewRequest("GET", fmt.Sprintf("http://%s/%d", nodes[0].http, i%10), nil)
			req.Host = fmt.Sprintf("name-%d.example", i%2) // both match the host "*"
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			sent++
		}
		eventually(t, "all requests are counted", func() bool {
			counters = hostCounters(t, nodes)
			total := 0
			for series, n := range counters {
				if strings.HasPrefix(series, "edge_requests_total") {
					total += n
				}
			}
			return total >= sent
		})
		return counters
	}
	for _, n := range nodes {
		eventually(t, "the node serves", func() bool { return n.phase(t) == "serving" })
	}
	warm, before := visit(), visit()
	deployed.Store(true)
	if _, complete := nodes[0].purgeAndWait(t, `{"all": true}`, "1m"); !complete {
		t.Fatal("the purge is incomplete")
	}
	after := visit()

	var series strings.Builder
	for name := range after {
		usual, now := before[name]-warm[name], after[name]-before[name]
		fmt.Fprintf(&series, "      - {series: '%s', values: '0+%dx120 %d+%dx30'}\n", name, usual, 120*usual+now, now)
	}
	rules, _ := filepath.Abs("../deploy/prometheus")
	file := filepath.Join(t.TempDir(), "incident.yaml")
	writeFile(t, file, fmt.Sprintf(`rule_files: [%s/rules.yaml, %[1]s/alerts.yaml]
tests:
  - interval: 1m
    input_series:
%s    alert_rule_test: [{alertname: EdgeHitRatioDropped, eval_time: 140m, exp_alerts: []}]
`, rules, &series))
	// promtool prints the alert because the file expects none. The number in it varies between runs.
	stdout, stderr, _ := run(t, "promtool", "test", "rules", file)
	wantAll(t, stdout+stderr, `the hit ratio of \* is \d+ points below that of the last day, mostly because of set-cookie"`)
	eventually(t, "edge top on the other node names the reason", func() bool {
		return regexp.MustCompile("TOP REASONS\n.* response sets a cookie").MatchString(edge(t, "top", "--by", "reasons", "--data", nodes[1].dataDir))
	})
}

// hostCounters returns the series that EdgeHitRatioDropped reads. Their host label must be the
// configured name, not the client's Host header.
func hostCounters(t *testing.T, nodes []*clusterNode) map[string]int {
	all := map[string]int{}
	line := regexp.MustCompile(`(?m)^(edge_(?:requests|uncacheable_responses|host_errors)_total)\{(host="([^"]*)".*) (\d+)$`)
	for _, n := range nodes {
		for _, m := range line.FindAllStringSubmatch(n.adminText(t, "/metrics"), -1) {
			if m[3] != "*" && m[3] != "" {
				t.Fatalf("a series for a client's Host header: %s", m[0])
			}
			all[fmt.Sprintf("%s{instance=%q,%s", m[1], n.name, m[2])], _ = strconv.Atoi(m[4])
		}
	}
	return all
}

func TestIncidentNodeCutOff(t *testing.T) {
	full(t)
	t.Parallel()
	nodes := startClusterOnMachines(t, "http://127.0.0.1:1", 3)
	status := func(n *clusterNode) string {
		stdout, _, _ := run(t, "ip", "netns", "exec", n.machine.name, filepath.Join(binDir, "edge"), "status", "--admin", n.admin, "--token", n.tokens[0])
		return stdout
	}
	shows := func(n *clusterNode, pattern string) {
		t.Helper()
		eventually(t, "edge status on "+n.name+" prints "+pattern, func() bool { return regexp.MustCompile(pattern).MatchString(status(n)) })
	}
	for _, n := range nodes {
		shows(n, "3 of 3 nodes alive")
	}
	nodes[2].machine.unplug(t)
	shows(nodes[0], `^DEGRADED +node n2 is unreachable: .*\(on n0, n1\)`)
	shows(nodes[2], `^DEGRADED +this node reaches no other node: it is cut off.* 10.1.0.3:7946 \(on n2\)`)
	wantAll(t, nodes[0].adminText(t, "/metrics"), `edge_cluster_member_unreachable\{member="n2"\} 1`)
}
