package server

// overload.go measures how long new TCP connections wait for a processor; gate decides which to refuse.

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// connectionWaitTime returns how long a new, unread connection has waited. Over TCP, that includes its
// time in the kernel's accept queue. A slow client cannot increase the result.
func connectionWaitTime(nc net.Conn, accepted time.Time) time.Duration {
	arrived, now := accepted, time.Now()
	if tcp, ok := nc.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { // fails if it is closed already
				if info, err := unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO); err == nil {
					arrived = now.Add(-time.Duration(info.Last_data_recv) * time.Millisecond)
				}
			})
		}
	}
	// Read the clock again: after a system call, the goroutine may have waited for a processor once more.
	return max(time.Since(accepted), time.Since(arrived))
}
