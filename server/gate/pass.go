package gate

// pass.go times a pass: the wait for a processor of a connection that has work to do.
//
// That wait has two queues. A ready socket waits in the kernel until Go's poller takes it, and then its goroutine
// waits in the scheduler. While the processors have other work, the runtime polls only every 10 ms, for 128 sockets.
// That is more than two cores can serve, so their backlog is in the scheduler. On a larger node it stays in the
// kernel, where a goroutine that yields does not notice it.

import (
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/machine"
)

// yieldingCoresMax is the most cores on which a pass is a yield. The poller would raise false alarms there:
// background work, such as compression, can occupy all processors, and then every poll is 10 ms late.
const yieldingCoresMax = 2

// awaitPass makes a pass, and returns how long it took.
func awaitPass() time.Duration {
	if machine.Cores() > yieldingCoresMax {
		took, err := awaitPoller()
		if err == nil {
			return took
		}
	}
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}

// awaitPoller makes a descriptor ready, and returns how long it took to be woken for it. It fails if the process
// has no descriptor left.
func awaitPoller() (took time.Duration, err error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return 0, err
	}
	event := os.NewFile(uintptr(fd), "pass")
	defer event.Close()
	raw, err := event.SyscallConn()
	if err != nil {
		return 0, err
	}
	var signaled time.Time
	var signalErr error
	// Read forgets earlier events, so the signal must come from within it.
	err = raw.Read(func(uintptr) (done bool) {
		if !signaled.IsZero() {
			return true
		}
		_, signalErr = unix.Write(fd, binary.NativeEndian.AppendUint64(nil, 1))
		signaled = time.Now()
		return signalErr != nil
	})
	return time.Since(signaled), errors.Join(err, signalErr)
}
