package link

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/net"

// Host is a network namespace at one end of a link.
type Host struct {
	namespace, device *os.File
}

// Do runs f in the host's namespace. Sockets and processes that f creates on its
// own goroutine belong to the host.
func (h *Host) Do(f func() error) error {
	return inNamespace(func() error { return enterNamespace(h.namespace) }, f)
}

func enterNamespace(namespace *os.File) error {
	return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
}

// inNamespace calls move to switch this thread to another network namespace, runs f, and switches the
// thread back.
func inNamespace(move, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	original, err := os.Open(threadNamespace)
	if err != nil {
		return err
	}
	defer original.Close()
	if err := move(); err != nil {
		return fmt.Errorf("enter a network namespace (requires root): %w", err)
	}
	defer func() {
		if err := enterNamespace(original); err != nil {
			panic(err) // the thread is in the wrong namespace and must not be reused
		}
	}()
	return f()
}

// create creates the namespace with the TUN device "wan", and runs the given ip(8) commands in it.
func (h *Host) create(commands string) error {
	return inNamespace(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		if h.namespace, err = os.Open(threadNamespace); err != nil {
			return err
		}
		if h.device, err = openTUN("wan"); err != nil {
			return err
		}
		return runIP("link set lo up\nlink set wan up txqueuelen 10000\n" + commands)
	})
}

// runIP runs ip(8) commands, one to a line, in the calling thread's namespace.
func runIP(commands string) error {
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader(commands)
	if out, err := ip.CombinedOutput(); err != nil {
		return fmt.Errorf("ip: %w: %s", err, out)
	}
	return nil
}

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}
