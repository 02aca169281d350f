package node

import (
	"io/fs"
	"slices"
	"strconv"
	"testing"
	"time"

	"edgecdn/admin"
	"edgecdn/admin/view"
	"edgecdn/cluster"
	"edgecdn/origin/pool"
	"edgecdn/server"
	"edgecdn/server/certs"
)

func wantProblems(t *testing.T, problems []view.Problem, want ...string) {
	t.Helper()
	var got []string
	for _, p := range view.MergeProblems(problems) {
		got = append(got, p.Level+" | "+p.What+" | "+p.Detail)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestProblems(t *testing.T) {
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	certificate := func(name string, begin, end int) server.CertificateStatus {
		return server.CertificateStatus{Name: name, NotBefore: now.AddDate(0, 0, begin), NotAfter: now.AddDate(0, 0, end)}
	}
	wantProblems(t, statusProblems(&admin.Status{Store: []admin.Tier{{Name: "memory"}, {Name: "disk", State: "serving"}}}))
	wantProblems(t, certificateProblems([]server.CertificateStatus{certificate("long.example", -1, 89), certificate("short.example", -1, 5)}, now))
	wantProblems(t, append(statusProblems(&admin.Status{
		Store:   []admin.Tier{{Name: "disk", Path: "/srv/a", State: "broken", Error: "input/output error"}},
		Config:  admin.ConfigStatus{LastError: "edge.yaml:3: no such key\nedge.yaml:9: no such origin", LastErrorAt: &now},
		Fence:   &admin.Fence{Why: "it has not heard of the others", Since: now},
		Cluster: &admin.ClusterStatus{Silent: []string{"fra2"}},
	}), certificateProblems([]server.CertificateStatus{certificate("a.example", -80, 10), certificate("b.example", -90, -1)}, now)...),
		"critical | the certificate for b.example has expired | clients reject it",
		"degraded | node fra2 is unreachable | purges do not reach it",
		"degraded | disk /srv/a is broken | input/output error",
		"degraded | older cached responses are not served | it has not heard of the others",
		"warning | the last reload was refused | edge.yaml:3: no such key (and 1 more)",
		"warning | the certificate for a.example expires soon | replace it before 2026-03-11 00:00 UTC")
}

func TestOriginProblems(t *testing.T) {
	healthy := pool.EndpointState{Address: "10.0.0.1:80", Up: true, Breaker: "closed", InRow: 1}
	last := pool.EndpointState{Address: "10.0.0.2:80", Up: true, Breaker: "closed", InRow: 9}
	open := pool.EndpointState{Address: "10.0.0.3:80", Up: true, Breaker: "open"}
	down := pool.EndpointState{Address: "10.0.0.4:80", Probed: true, ProbeError: "answered 500", Breaker: "closed"}
	problemsFor := func(dnsError string, endpoints ...pool.EndpointState) []view.Problem {
		return originPool.problems("web", pool.State{Endpoints: endpoints, ResolutionError: dnsError})
	}
	wantProblems(t, problemsFor(""))
	wantProblems(t, problemsFor("", healthy))
	refusing := pool.EndpointState{Address: "10.0.0.5:80", Up: true, Breaker: "closed", InRow: 3, MovesOneClient: true}
	wantProblems(t, problemsFor("", refusing, healthy), "warning | origin web: 10.0.0.5:80 refuses one client | "+
		"only that client was moved to another endpoint; to keep it from there, refuse it with 429 or 403")
	wantProblems(t, problemsFor("no such host"), "critical | origin web is down | no such host")
	wantProblems(t, problemsFor("no such host", healthy), "warning | origin web: DNS lookups fail | no such host")
	wantProblems(t, problemsFor("", open, healthy), "degraded | origin web: 10.0.0.3:80 is down | circuit breaker is open; 1 of 2 endpoints left")
	failing := healthy
	failing.ProbeError = "timeout"
	wantProblems(t, problemsFor("", failing), "degraded | origin web: 10.0.0.1:80 failed its last health check | timeout")
	wantProblems(t, problemsFor("", last), "critical | origin web is down | 10.0.0.2:80: the last 9 requests failed")
	last.LastError, open.LastError = "status 503", "connection refused"
	last.LastFault = pool.Fault{Kind: pool.FaultStatus, Status: 503}
	open.LastFault = pool.Fault{Kind: pool.FaultRefused}
	wantProblems(t, problemsFor("", last), "critical | origin web is down | 10.0.0.2:80 responds with 503")
	wantProblems(t, problemsFor("", open), "critical | origin web is down | 10.0.0.3:80 refuses connections")
	wantProblems(t, problemsFor("", open, down), "critical | origin web is down | 10.0.0.4:80: health check fails: answered 500")
}

func TestACMEProblems(t *testing.T) {
	next := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	wantProblems(t, acmeProblems([]certs.Status{
		{Name: "a.example", LastError: "no address", NextAttempt: next},
		{Name: "b.example", Serial: "1f", LastError: "CAA", NextAttempt: next},
		{Name: "c.example"},
	}, 1, fs.ErrPermission),
		"critical | no ACME certificate for a.example | no address; next attempt 2026-03-01 12:00 UTC",
		"critical | no ACME certificate for c.example | it is being ordered",
		"degraded | ACME certificates cannot be saved | permission denied",
		"warning | cannot renew the certificate for b.example | CAA; next attempt 2026-03-01 12:00 UTC",
		"warning | revocations are pending | 1 certificate; a restart of the node would drop them")
	wantProblems(t, demandProblems(nil))
	wantProblems(t, demandProblems(fs.ErrPermission), "warning | certificates on demand are failing | permission denied")
	many := make([]certs.Status, 500)
	for i := range many {
		many[i].Name = strconv.Itoa(i)
	}
	if all := view.MergeProblems(acmeProblems(many, 0, nil)); len(all) != 11 || all[10].Detail != "at least 490 not shown" {
		t.Errorf("500 failing names: %v", all)
	}
}

func TestRecoveryWithoutOwnRequests(t *testing.T) {
	now := time.Now()
	failed := pool.EndpointState{Address: "a", Up: true, Breaker: "open", InRow: 9, FailedAt: now.Add(-time.Minute)}
	failing, checked, checkedBefore, unhealthy, other := failed, failed, failed, failed, failed
	failing.FailedAt, other.Address = now.Add(-9*time.Second), "b"
	checked.Probed, checked.ProbedAt = true, now
	checkedBefore.Probed, checkedBefore.ProbedAt = true, now.Add(-time.Hour)
	unhealthy.Probed, unhealthy.ProbedAt, unhealthy.Up, unhealthy.ProbeError = true, now, false, "answered 403"
	ejected, avoided := checked, checked
	ejected.OpenUntil, avoided.FailedAt = now.Add(time.Second), now.Add(-50*time.Second)
	recovered := avoided
	recovered.Since = now
	healthy := pool.EndpointState{Address: "b", Up: true, Breaker: "closed"}
	const down, oneDown = "origin web is down", "origin web: a is down"
	for name, c := range map[string]struct {
		endpoints   []pool.EndpointState
		peerFetched time.Time
		want        string
	}{
		"no evidence":                  {[]pool.EndpointState{failed}, time.Time{}, down},
		"a peer's later fetch":         {[]pool.EndpointState{failed, other}, now, ""},
		"a peer's earlier fetch":       {[]pool.EndpointState{failed}, now.Add(-time.Hour), down},
		"a recent failure":             {[]pool.EndpointState{failing}, now, down},
		"one endpoint among several":   {[]pool.EndpointState{failed, healthy}, now, oneDown},
		"a later check":                {[]pool.EndpointState{checked, healthy}, time.Time{}, ""},
		"a check that never failed":    {[]pool.EndpointState{avoided, healthy}, now, oneDown},
		"that of the only endpoint":    {[]pool.EndpointState{avoided}, time.Time{}, ""},
		"a check that passes again":    {[]pool.EndpointState{recovered, healthy}, time.Time{}, ""},
		"a check at an open breaker":   {[]pool.EndpointState{ejected, healthy}, time.Time{}, oneDown},
		"an earlier check":             {[]pool.EndpointState{checkedBefore}, time.Time{}, down},
		"a failed check beside a peer": {[]pool.EndpointState{unhealthy}, now, down},
	} {
		forgetOldFailures(c.endpoints, now, c.peerFetched.After)
		got := ""
		for _, p := range originPool.problems("web", pool.State{Endpoints: c.endpoints}) {
			got += p.What
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRecoveryDoesNotChangeTheShownBreaker(t *testing.T) {
	state := pool.State{Endpoints: []pool.EndpointState{{Up: true, Breaker: "open", Probed: true, ProbedAt: time.Now()}}}
	if got := originPool.problems("web", new(node).originHealth("web", state)); got != nil || state.Endpoints[0].Breaker != "open" {
		t.Errorf("got %v and the breaker %s, want no problem and an open breaker", got, state.Endpoints[0].Breaker)
	}
}

func TestClockProblems(t *testing.T) {
	withSkews := func(skews ...time.Duration) []view.Problem {
		members := []cluster.Member{{Self: true}, {ClockSkew: time.Hour}} // the second is unreachable
		for _, skew := range skews {
			members = append(members, cluster.Member{Name: "b", StreamUp: true, ClockSkew: skew})
		}
		return clockProblems(members)
	}
	wantProblems(t, withSkews())
	wantProblems(t, withSkews(time.Minute, -time.Minute))
	wantProblems(t, withSkews(time.Hour, 0))
	wantProblems(t, withSkews(-time.Hour, -time.Hour, 0), "warning | the clock differs from other nodes | "+
		"by 1h0m0s from node b; check NTP: responses from a node that is ahead expire early on the others")
}

func TestStalledDiskProblems(t *testing.T) {
	wantProblems(t, stalledDiskProblems(time.Time{}))
	wantProblems(t, stalledDiskProblems(time.Now()), "degraded | the data directory's disk does not respond | "+
		"purges and publishes wait for it; check whether it is frozen or overloaded")
}

func TestGoneProblems(t *testing.T) {
	wantProblems(t, goneProblems([]cluster.Member{
		{Name: "working", StreamUp: true},
		{Name: "lost", DeclaredGone: true},
		{Name: "repaired", DeclaredGone: true, StreamUp: true},
	}), "degraded | node repaired is running, but was declared gone | "+
		"it gets no publishes or certificates: stop it, or run edge nodes in repaired")
}

// The oldest releases have no stream to this one.
func TestOutdatedProblems(t *testing.T) {
	wantProblems(t, memberProblems([]cluster.Member{
		{Name: "current", Status: cluster.Alive, Release: 5, Version: "0.14-dev"},
		{Name: "previous", Status: cluster.Alive, Release: 4, Version: "v0.13.0"},
		{Name: "stopped", Status: cluster.Left, Release: 3, Version: "0.12-dev"},
		{Name: "unseen", Status: cluster.Dead},
		{Name: "old", Status: cluster.Alive, Release: 3, Version: "0.12-dev"},
	}), "degraded | node old runs a release that is too old | "+
		"it shares no cache, publishes or certificates: upgrade it, one release at a time")
}

func TestOnlyARecentCleanStopCountsAsAReboot(t *testing.T) {
	got := new(rebootMonitor).sites([]cluster.Member{
		{Site: "rebooting", Status: cluster.Left, StatusChangedAt: time.Now().Add(-4 * time.Minute)},
		{Site: "retired", Status: cluster.Left, StatusChangedAt: time.Now().Add(-5 * time.Minute)},
		{Site: "crashed", Status: cluster.Dead, StatusChangedAt: time.Now()},
		{Site: "crashed in a drain", Status: cluster.Dead, Phase: cluster.Draining, StatusChangedAt: time.Now()},
	}, time.Now())
	if len(got) != 1 || !got["rebooting"] {
		t.Errorf("got %v, want only rebooting", got)
	}
}

func TestOnlyTheStartOfADrainCountsAsAReboot(t *testing.T) {
	var monitor rebootMonitor
	start := time.Now()
	for _, step := range []struct {
		minute time.Duration
		phase  cluster.Phase
		want   bool
	}{
		{0, cluster.Serving, false},
		{10, cluster.Draining, true},
		{14, cluster.Draining, true},
		{15, cluster.Draining, false},
		{16, cluster.Serving, false},
		{17, cluster.Draining, true},
	} {
		members := []cluster.Member{{Name: "a", Site: "fra", Status: cluster.Alive, Phase: step.phase}}
		if got := monitor.sites(members, start.Add(step.minute*time.Minute))["fra"]; got != step.want {
			t.Errorf("%v in minute %d: got %v, want %v", step.phase, step.minute, got, step.want)
		}
	}
}

func TestLostCertificateProblems(t *testing.T) {
	var m coverageMonitor
	covering := func(names ...string) func(string) bool {
		return func(name string) bool { return slices.Contains(names, name) }
	}
	hosts := []string{"WWW.a.test", "a.test", "plain.test"}
	wantProblems(t, m.problems(hosts, covering("a.test", "www.a.test", "unused.test")))
	for range 2 {
		wantProblems(t, m.problems(hosts, covering("a.test")), "critical | no certificate covers www.a.test any more | "+
			"HTTPS clients get an error: see edge certs; if this is intended, run edge restart")
	}
	wantProblems(t, m.problems(hosts, covering("a.test", "www.a.test")))
	wantProblems(t, m.problems(hosts[1:], covering("a.test"))) // removed with its certificate
	wantProblems(t, m.problems(hosts, covering("a.test")))     // added again for plain HTTP
}
