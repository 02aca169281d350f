package machine

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// TCPMemory is the kernel's account of the buffers of all TCP sockets on the machine, in bytes. It is zero if that is
// not known, as in a network namespace.
type TCPMemory struct {
	Used int64
	// Low and Max are the first and the last value of net.ipv4.tcp_mem. At Max, the kernel drops packets of all connections.
	Low, Max int64
}

// ReadTCPMemory returns the current account.
func ReadTCPMemory() TCPMemory { return readTCPMemory(os.DirFS("/"), int64(os.Getpagesize())) }

func readTCPMemory(root fs.FS, pageBytes int64) TCPMemory {
	var used, low, pressure, most int64
	limits, _ := fs.ReadFile(root, "proc/sys/net/ipv4/tcp_mem") // without either file, scanning fails
	if _, err := fmt.Sscan(string(limits), &low, &pressure, &most); err != nil {
		return TCPMemory{}
	}
	sockets, _ := fs.ReadFile(root, "proc/net/sockstat")
	_, tcp, _ := strings.Cut(string(sockets), "TCP:")
	_, pages, _ := strings.Cut(tcp, " mem ")
	if _, err := fmt.Sscan(pages, &used); err != nil {
		return TCPMemory{}
	}
	const pagesMax = 1 << 40 // some operators set the largest number that fits
	return TCPMemory{Used: used * pageBytes, Low: min(low, pagesMax) * pageBytes, Max: min(most, pagesMax) * pageBytes}
}

// IsScarce reports whether buffers should be kept small. With the kernel's defaults, that is from a quarter of Max on.
func (m TCPMemory) IsScarce() bool { return m.Used > m.Low/2 }
