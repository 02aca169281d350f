package worker

// confine.go makes a worker limit its own priority and resources.

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"edgecdn/cache/images"
)

// limitResources limits this process. It must be called before any input is read.
func limitResources() error {
	outOfCPU := make(chan os.Signal, 1)
	signal.Notify(outOfCPU, unix.SIGXCPU)
	go func() {
		<-outOfCPU
		os.Exit(images.ExitTooSlow)
	}()
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0) // a program with file capabilities may not
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return err
	}
	var mappedPages uint64
	if _, err := fmt.Sscan(string(statm), &mappedPages); err != nil {
		return err
	}
	// RLIMIT_DATA does not hold a Go program. The encoder's memory grows by copying, which takes more addresses.
	addresses := mappedPages*uint64(os.Getpagesize()) + 3*images.MemoryMax
	// The runtime has opened its poller for the files above, and needs no further descriptor.
	return errors.Join(lower(unix.RLIMIT_AS, addresses), lower(unix.RLIMIT_CORE, 0), lower(unix.RLIMIT_NOFILE, 0))
}

// takeIdlePriority gives all threads SCHED_IDLE, which later ones inherit. syscall.AllThreadsSyscall would fail in a
// build with cgo.
func takeIdlePriority() error {
	for done := 0; ; {
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil || len(threads) == done {
			return err
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			var priority int32
			_, _, errno := unix.Syscall(
				unix.SYS_SCHED_SETSCHEDULER, uintptr(id), unix.SCHED_IDLE, uintptr(unsafe.Pointer(&priority)))
			if errno != 0 {
				return errno
			}
		}
		done = len(threads)
	}
}

// lower lowers a resource limit for good.
func lower(resource int, most uint64) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(resource, &limit); err != nil {
		return err
	}
	most = min(most, limit.Cur)
	return unix.Setrlimit(resource, &unix.Rlimit{Cur: most, Max: most})
}

// allowCPU makes the kernel send SIGXCPU after this much more CPU time, rounded up to a second.
func allowCPU(more time.Duration) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CPU, &limit); err != nil {
		return err
	}
	limit.Cur = min(limit.Max, uint64((usedCPU()+more)/time.Second)+1)
	return unix.Setrlimit(unix.RLIMIT_CPU, &limit)
}

func usedCPU() time.Duration {
	var used unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &used) // cannot fail with these arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
