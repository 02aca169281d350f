package node

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/admin"
	"edgecdn/cluster"
	"edgecdn/node/metrics"
)

func TestNodeAtItsHandshakeRateSaysThatItIsOverloaded(t *testing.T) {
	n, _ := startNode(t, func(http.ResponseWriter, *http.Request) {})
	limited := n.reloader.Current().Server
	limited.Limits.HandshakeRate = 1
	if err := n.server.Apply(limited); err != nil {
		t.Fatal(err)
	}
	_, https := n.server.Addresses()
	probe := cluster.Probe{OK: true}
	for i := 0; i < 100 && !strings.HasSuffix(probe.Name, overloadedProbeSuffix); i++ {
		probe = n.selfProber().probeH3Listener(t.Context(), https[0], "localhost")
	}
	member := &cluster.Member{
		PublicAddresses: n.reloader.Current().Cluster.Speaks,
		Report:          cluster.Report{Probes: []cluster.Probe{probe}},
	}
	member.PublicAddresses = slices.Clone(member.PublicAddresses)
	member.PublicAddresses[0].H3 = member.PublicAddresses[0].HTTPS
	if got := describeNode(member); !got.Overloaded || !slices.Equal(got.FailedProbes, []string{"h3 " + https[0]}) {
		t.Errorf("overloaded is %v, and %q have failed; want an overloaded h3 listener", got.Overloaded, got.FailedProbes)
	}
	if dnsNode(member).H3 {
		t.Error("DNS advertises HTTP/3, want it omitted")
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for i := 0; n.healthReport().Load == 0; i++ {
		if i == 1000 {
			t.Fatal("the node reports no load, want the refusals in it")
		}
		<-tick.C
	}
}

func TestRefusedHandshakesAreExplained(t *testing.T) {
	var monitor limitMonitor
	got := monitor.problems(func(emit metrics.Emitter) {
		emit.Counter("edge_connections_refused_total", "", 5000, admin.Label{Name: "limit", Value: "handshake_rate"})
	}, time.Now())
	if len(got) != 1 || !strings.Contains(got[0].Detail, "each QUIC packet") || !strings.Contains(got[0].Detail, "only if the uplink has room") {
		t.Errorf("got %+v, want a count of packets, and advice that considers the uplink", got)
	}
}
