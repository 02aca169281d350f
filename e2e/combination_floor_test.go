package e2e

// The part of the round "shares of memory" in which the measured memory is beyond the reserve.

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// overrunBytes is how far memory is taken beyond the headroom. It is far more than the reserve of a nearly idle node,
// and far less than what lies between the headroom and the control group's limit.
const overrunBytes = 24 << 20

// The headroom can rise after it has been read, when a collection frees garbage. More memory is then taken in steps.
const topUpBytes, topUpsMax, topUpInterval = 6 << 20, 4, 3 * time.Second

// endTransfersBeyondReserve opens downloads that nobody reads, and lets another process take more than the headroom and
// the reserve. It then fills the downloads' windows, so that the node ends them, and visits the neighbour meanwhile.
// Only the floor can admit those visits.
func (s *comboScenario) endTransfersBeyondReserve(group string, downloads *pausedDownloads, neighbour *neighbourSite) {
	const count, batch = 200, 20
	r := s.site.round
	metric := func(name string) float64 { return metricSum(r.t, r.nodes[0].node, name) }
	readers := newPausedReaders(r, 1<<10)
	defer readers.resume()
	s.useHTTPS = true
	for i := range count {
		readers.startAndAwait(s, visitorWithoutLogin.withQuery(fmt.Sprint("ended=", i)))
	}
	available := metric("edge_memory_available_bytes")
	occupants := []func(){occupyMemory(r.t, group, int(available)+overrunBytes)}
	topUpAt := time.Now().Add(topUpInterval)
	eventually(r.t, "the reserve is overrun", func() bool {
		if time.Now().After(topUpAt) && len(occupants) <= topUpsMax {
			occupants = append(occupants, occupyMemory(r.t, group, topUpBytes))
			topUpAt = time.Now().Add(topUpInterval)
			r.t.Logf("took more memory: %.0f bytes were available, and %.0f are now", available, metric("edge_memory_available_bytes"))
		}
		return neighbour.form.send(memberA.withMethod(http.MethodPost, "a").whileMemoryIsLow()).StatusCode == http.StatusServiceUnavailable
	})
	admitted := metric("edge_memory_reserve_admitted_total")
	for range count / batch {
		for range batch {
			downloads.turns <- struct{}{}
		}
		neighbour.visitWhileMemoryIsLow()
	}
	eventually(r.t, "a request has been admitted to the floor", func() bool {
		neighbour.visitWhileMemoryIsLow()
		return metric("edge_memory_reserve_admitted_total") > admitted
	})
	for _, release := range occupants {
		release()
	}
	eventually(r.t, "memory has recovered", func() bool { return metric("edge_memory_available_bytes") > available/2 })
}

// occupyMemory starts a process that holds this much memory in a control group.
func occupyMemory(t *testing.T, group string, bytes int) (release func()) {
	dd := exec.Command("sh", "-c", `echo $$ >"$0/cgroup.procs" && exec dd if=/dev/zero count=1 "$1"`, group, fmt.Sprint("bs=", bytes))
	output := must(dd.StdoutPipe())
	noError(t, dd.Start())
	release = sync.OnceFunc(func() {
		_ = dd.Process.Kill()
		_ = dd.Wait() // it reports the signal
	})
	t.Cleanup(release)
	must(output.Read(make([]byte, 1))) // dd has filled its buffer, and waits for the pipe
	return release
}

// visitWhileMemoryIsLow is like visit, but each request may be refused. The floor comes and goes with the collections.
func (n *neighbourSite) visitWhileMemoryIsLow() {
	for _, protocol := range comboProtocols {
		for _, p := range []comboProbe{memberA, memberB, guestC} {
			p = p.withProtocol(protocol).whileMemoryIsLow()
			n.photo.send(p)
			n.form.send(p.withMethod(http.MethodPost, "a"))
		}
	}
}

func (p comboProbe) whileMemoryIsLow() comboProbe {
	return p.withEdit(func(v *comboVisit) { v.memoryIsLow = true })
}

// isRefusedForMemory reports whether the node has refused a request that may be refused.
func (v *comboVisit) isRefusedForMemory(got *comboResponse) bool {
	return v.memoryIsLow && got.StatusCode == http.StatusServiceUnavailable && strings.Contains(got.body, "low on memory")
}
