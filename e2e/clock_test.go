package e2e

// Nodes with wrong clocks. Linux cannot shift CLOCK_REALTIME for a single process, and a static binary
// ignores LD_PRELOAD. The test therefore rebuilds edge with a patched standard library, whose time.Now
// adds an offset from a mapped file. The source of edge itself is unchanged.

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"edgecdn/internal/testlevel"
)

const clockPatch = `
var wrongBy = func() *int64 {
	name, _ := syscall.Getenv("EDGE_TEST_CLOCK")
	fd, _ := syscall.Open(name, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	seconds, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return new(int64)
	}
	return (*int64)(unsafe.Pointer(&seconds[0]))
}()
`

// buildWithClock builds an edge binary whose wall clock is shifted by the seconds in the file EDGE_TEST_CLOCK.
func buildWithClock(t *testing.T) string {
	t.Helper()
	const now = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	// Nearly every package depends on time and is compiled again, which is quicker without inlining.
	return buildPatched(t, []patch{
		{"time/time.go", now, clockPatch + now + "\tsec += *wrongBy\n"},
		{"time/time.go", "import (\n", "import (\n\t\"syscall\"\n\t\"unsafe\"\n"},
	}, "-gcflags=all=-l -dwarf=false")
}

// startWithClock starts the node with a program from buildWithClock, and shifts its clock by off.
func (n *node) startWithClock(t *testing.T, program string, off time.Duration) {
	t.Helper()
	n.program = program
	n.setClock(t, off)
	t.Setenv("EDGE_TEST_CLOCK", n.clockFile())
	n.start(t)
	t.Setenv("EDGE_TEST_CLOCK", "")
}

func (n *node) clockFile() string { return n.dataDir + ".clock" }

// setClock steps the wall clock of a node from startWithClock, so that it is off by that much. Its monotonic
// clock runs on.
func (n *node) setClock(t *testing.T, off time.Duration) {
	t.Helper()
	file, err := os.OpenFile(n.clockFile(), os.O_RDWR|os.O_CREATE, 0o600)
	noError(t, err)
	defer file.Close()
	noError(t, file.Truncate(8))
	seconds, err := syscall.Mmap(int(file.Fd()), 0, 8, syscall.PROT_WRITE, syscall.MAP_SHARED)
	noError(t, err)
	atomic.StoreInt64((*int64)(unsafe.Pointer(&seconds[0])), int64(off/time.Second))
	noError(t, syscall.Munmap(seconds))
}

// Of three nodes, one has a clock that is an hour ahead and one an hour behind. They form a cluster and
// report the skew. A purge through any node reaches all and gets a complete receipt. The latest
// operator command wins, whichever node receives it.
func TestClocksAnHourOff(t *testing.T) {
	testlevel.RequireRelease(t)
	program := buildWithClock(t)
	nodes := startCluster(t, countingOrigin(t).url, 3)
	for i, off := range []time.Duration{time.Hour, -time.Hour} {
		nodes[i+1].kill()
		nodes[i+1].startWithClock(t, program, off)
	}
	right, ahead, behind := nodes[0], nodes[1], nodes[2]
	eventually(t, "all know each other", func() bool {
		r, complete := right.purgeAndWait(t, `{"all": true}`, "1s")
		return complete && len(r.Nodes) == 3
	})
	eventually(t, "edge nodes says whose clock is off", func() bool { // a delayed message changes the skew by a second
		text := edge(t, "nodes", "--data", right.dataDir)
		return (strings.Contains(text, "clock is off by 3600 s") || strings.Contains(text, "clock is off by 3599 s")) && strings.Contains(text, "clock is off by -3")
	})
	wantAll(t, edge(t, "status", "--data", right.dataDir), "the clock differs from other nodes")

	for _, n := range nodes {
		var before [3]int
		for i, other := range nodes {
			before[i], _ = other.fetch(t, "/a")
		}
		r, complete := n.purgeAndWait(t, `{"all": true}`, "10s")
		if !complete || !r.Converged || len(r.Nodes) != 3 {
			t.Errorf("through %s: %+v", n.name, r)
		}
		for i, other := range nodes {
			if now, _ := other.fetch(t, "/a"); now == before[i] {
				t.Errorf("%s serves what was purged through %s", other.name, n.name)
			}
			eventually(t, "all answer for it", func() bool {
				var seen purgeReceipt
				return other.callAPI(t, "GET", "/v1/purges/"+r.ID, "", &seen) == 200 && seen.Converged && len(seen.Nodes) == 3
			})
		}
	}

	isOut := func(n *clusterNode) bool {
		var list struct {
			Nodes []struct {
				Name string
				Out  bool
			}
		}
		n.callAPI(t, "GET", "/v1/nodes", "", &list)
		for _, entry := range list.Nodes {
			if entry.Name == "n0" {
				return entry.Out
			}
		}
		return false
	}
	for i, via := range []*clusterNode{ahead, behind, right, ahead, behind} { // out, in, out, in, out
		state := map[bool]string{true: "out", false: "in"}[i%2 == 0]
		edge(t, "nodes", state, "n0", "--data", via.dataDir)
		for _, n := range nodes {
			eventually(t, fmt.Sprintf("%s holds n0 to be %s, as %s was told last", n.name, state, via.name), func() bool { return isOut(n) == (state == "out") })
		}
	}

	// Each node in turn is killed and started again, and catches up.
	for i, off := range []time.Duration{0, time.Hour, -time.Hour} {
		n := nodes[i]
		n.kill()
		if off == 0 {
			n.start(t)
		} else {
			n.startWithClock(t, program, off)
		}
		eventually(t, n.name+" has caught up", func() bool {
			r, complete := n.purgeAndWait(t, `{"all": true}`, "1s")
			return complete && len(r.Nodes) == 3 && n.phase(t) == "serving" && isOut(n)
		})
	}
}
