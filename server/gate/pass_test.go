package gate

// These tests count the work that is done during a pass, so the machine's speed does not matter.

import (
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// workDuringPass repeats each step in a goroutine of its own. It returns how many steps end during a pass, as the
// median of several.
func workDuringPass(cores int, steps []func()) int64 {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
	var ended atomic.Int64
	var stop atomic.Bool
	var started, running sync.WaitGroup
	defer running.Wait()
	defer stop.Store(true)
	started.Add(len(steps))
	for _, step := range steps {
		running.Go(func() {
			step()
			started.Done()
			for !stop.Load() {
				step()
				ended.Add(1)
			}
		})
	}
	started.Wait()
	counts := make([]int64, 21)
	for i := range counts {
		after := make(chan int64)
		before := ended.Load()
		processWorkload{}.timePass(func(time.Duration) { after <- ended.Load() })
		counts[i] = <-after - before
	}
	slices.Sort(counts)
	return counts[len(counts)/2]
}

// busyConnection returns a step that waits for the poller, like a connection whose client replies at once.
func busyConnection(t *testing.T) (step func()) {
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		out.Close()
	})
	raw, err := in.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	message := make([]byte, 1)
	readOrReply := func(fd uintptr) (done bool) {
		n, _ := syscall.Read(int(fd), message) // fails while the pipe is empty
		if n == 1 {
			return true
		}
		_, err := out.Write(message)
		return err != nil
	}
	return func() {
		if err := raw.Read(readOrReply); err != nil {
			t.Error(err)
		}
	}
}

func TestPassWaitsBehindReadyConnections(t *testing.T) {
	const connections = 1000
	var steps []func()
	for range connections {
		steps = append(steps, busyConnection(t))
	}
	if served := workDuringPass(yieldingCoresMax+1, steps); served < connections/3 {
		t.Errorf("a pass waits behind %d of %d ready connections, want most of them", served, connections)
	}
}

// Compression yields often, so it hardly delays a request, and must not look like a rush.
func TestPassOnASmallNodeOvertakesBackgroundWork(t *testing.T) {
	for _, cores := range []int{1, 2} {
		steps := slices.Repeat([]func(){runtime.Gosched}, 2*cores)
		if yields := workDuringPass(cores, steps); yields > 1000 {
			t.Errorf("on %d cores, background work yields %d times during a pass, want a few", cores, yields)
		}
	}
}

func TestPassEndsWithoutDescriptors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(yieldingCoresMax + 1))
	if _, err := awaitPoller(); err != nil {
		t.Fatal(err)
	}
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	if _, err := awaitPoller(); err == nil {
		t.Fatal("a pass through the poller succeeded, want it to lack a descriptor")
	}
	began := time.Now()
	if took := awaitPass(); took > time.Since(began) {
		t.Errorf("the pass reports %v, want the time of a yield", took)
	}
}
