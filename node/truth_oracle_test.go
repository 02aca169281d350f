package node

// truth_oracle_test.go judges the statements of a node in TestDiagnosesAreTrue.

import (
	"maps"
	"slices"
	"strings"
	"time"

	"edgecdn/admin/view"
	"edgecdn/node/explain"
	"edgecdn/purge"
)

func (w *truth) judgeProblems(n *simNode) {
	now, isOriginDown := time.Now(), false
	shown, isCritical := map[truthProblem]view.Problem{}, false
	for _, p := range n.process.ownProblems() {
		id := truthProblem{n.name, p.ID()}
		shown[id], isCritical = p, isCritical || p.Code == "host-most-5xx"
		w.expect(p.LastSeen.After(w.ended[id]), "%s: %s has returned without a new failure", n.name, p.What)
		w.checked[p.Code]++
		isOriginDown = isOriginDown || p.Code == view.OriginDown.Code
		w.expect(w.isTrue(n, p), "%s reports %s: %s (since %s, last seen %s)",
			n.name, p.What, p.Detail, w.stamp(p.Since), w.stamp(p.LastSeen))
		w.expect(!p.LastSeen.IsZero() && !p.LastSeen.After(now), "%s: %s has no time of its evidence", n.name, p.What)
	}
	for id, p := range w.shown {
		_, continues := shown[id]
		if isWorse := isCritical && p.Code == "host-some-5xx"; id.node == n.name && !continues && !isWorse {
			w.checked["ended"]++
			w.ended[id] = p.LastSeen
			delete(w.shown, id)
		}
	}
	maps.Copy(w.shown, shown)
	if !isOriginDown {
		w.cleared[n.name] = now
	}
}

// isTrue reports whether a problem was true when it was last seen, and has not been refuted since.
func (w *truth) isTrue(n *simNode, p view.Problem) bool {
	now := time.Now()
	wasAbsent := func(other *simNode) bool { return w.absent[other.name].within(now, truthLag) }
	switch p.Code {
	case "origin-down":
		isRefuted := w.originWorks[n.name].After(p.LastSeen) && now.Sub(p.LastSeen) >= recoveryDelay
		isRefuted = isRefuted || w.shieldWorks.After(p.LastSeen) && now.Sub(p.LastSeen) > recoveryDelay+limitCheckInterval
		hasReturned := w.cleared[n.name].After(p.LastSeen)
		return w.outages.within(p.LastSeen, 0) && w.outages.within(p.Since, 0) && !isRefuted && !hasReturned
	case "owner-fetch-failed":
		return w.outages.within(p.LastSeen, 0)
	case "host-some-5xx", "host-most-5xx":
		// The node reads its counters once a second.
		isSeen := func(at time.Time) bool { return !at.After(p.LastSeen) && p.LastSeen.Sub(at) <= time.Second }
		isMissed := func(at time.Time) bool { return at.After(p.LastSeen) && now.Sub(at) > time.Second }
		return slices.ContainsFunc(w.errorsAt[n.name], isSeen) && !slices.ContainsFunc(w.errorsAt[n.name], isMissed)
	case "node-unreachable":
		return w.absent[p.Subjects[0]].within(now, truthLag)
	case "node-crashed":
		return w.killed[n.name].within(p.Since, time.Second)
	case "origin-shield-missing":
		return wasAbsent(w.nodes[0]) || wasAbsent(n) || w.nodes[0].process.fenceStatus() != nil
	case "node-isolated", "cache-fenced":
		return slices.ContainsFunc(w.nodes, wasAbsent)
	}
	return false
}

func (w *truth) judgeLatency(n *simNode) {
	for _, e := range n.process.viewEndpoints() {
		if e.LatencyMS == 0 {
			continue
		}
		w.checked["latency"]++
		latency := time.Duration(e.LatencyMS * float64(time.Millisecond))
		w.expect(latency >= simLatency && (latency < 2*simLatency || w.wasSlow), "%s: latency %v", n.name, latency)
	}
}

// judgeReceipts checks that no receipt denies a confirmation that the node has shown, or gives it another time.
func (w *truth) judgeReceipts(n *simNode) {
	for id, author := range w.purgedAt {
		receipt, ok := n.process.replicator.Receipt(w.t.Context(), id)
		if author != n || !ok {
			continue
		}
		w.checked["receipt"]++
		for _, before := range w.confirmed[id] {
			i := slices.IndexFunc(receipt.Nodes, func(now purge.Node) bool { return now.Name == before.Name })
			if slices.Contains(receipt.Unknown, before.Name) || (i < 0 && !slices.Contains(receipt.Left, before.Name)) {
				continue
			}
			isSame := i >= 0 && receipt.Nodes[i].State != purge.Unreachable &&
				(receipt.Nodes[i].At.IsZero() || receipt.Nodes[i].At.Equal(before.At))
			w.expect(isSame, "%s confirmed purge %v at %v, but %s shows %v, left %v",
				before.Name, id, before.At, n.name, receipt.Nodes, receipt.Left)
		}
		for _, peer := range receipt.Nodes[1:] {
			if peer.State == purge.Applied && !peer.At.IsZero() && !slices.Contains(w.confirmed[id], peer) {
				w.confirmed[id] = append(w.confirmed[id], peer)
			}
		}
	}
}

func (w *truth) judgeExplanation(n *simNode, path string) {
	explanation, err := n.process.view.Explain(w.t.Context(), view.ExplainQuery{URL: simSite + path})
	if err != nil {
		w.t.Fatal(err)
	}
	kind := pageOf(path)
	for _, e := range append(explanation.Nodes, explanation.Summary) {
		if e.Action != "unknown" {
			w.expect(w.isExplained(path, e), "%s says of %s on %s: %s: %s (%s); %s",
				n.name, path, e.Node, e.Action, e.Why, e.Reason, e.Remedy)
		}
		if e.Copy != nil {
			source := map[string]string{"public": "max-age", "etag": "neither the origin nor the route"}[kind]
			w.expect(source != "" && strings.Contains(e.Copy.LifetimeFrom, source), "%s: TTL by %s", path, e.Copy.LifetimeFrom)
		}
	}
	// Evidence may expire, but not at once.
	isFresh := time.Since(w.lastGET[path]) < time.Second && !slices.ContainsFunc(w.nodes, func(n *simNode) bool {
		return w.absent[n.name].within(time.Now(), truthLag)
	})
	w.expect(!isFresh || explanation.Summary.Why != explain.CauseUnknown, "%s knows nothing of %s after a GET", n.name, path)
	if kind == "broken" {
		w.expect(!strings.Contains(explanation.Summary.Remedy, "max-age") || !isFresh, "a 500 is said to need a TTL")
	}
}

func (w *truth) isExplained(path string, e view.NodeExplanation) bool {
	kind := pageOf(path)
	isStorable := kind == "public" || kind == "etag"
	switch {
	case e.Why == explain.CauseUnknown:
		w.checked["not known"]++
		return true
	case e.Copy != nil:
		return isStorable
	case strings.Contains(e.Why, "gave up"):
		w.checked["gave up"]++
		return kind == "hanging"
	case strings.Contains(e.Why, "could be cached"):
		return isStorable
	case strings.HasPrefix(e.Reason, "connection_"):
		return e.SeenAt.IsZero() || w.outages.within(e.SeenAt, time.Second)
	}
	w.checked["cause"]++
	if kind == "hanging" {
		kind = "private"
	}
	return slices.Contains(truthPages[kind].reasons, e.Reason)
}
