package server

// inherit.go adopts sockets from systemd socket activation (LISTEN_PID, LISTEN_FDS, LISTEN_FDNAMES),
// and replaces Unix socket files that an earlier process left behind.

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// firstActivationFD is the first file descriptor that socket activation passes.
	firstActivationFD = 3
	// maxActivationFDs limits LISTEN_FDS.
	maxActivationFDs = 1000
	// unnamedFDName is the name of all sockets if LISTEN_FDNAMES is not set.
	unnamedFDName = "unknown"
)

// inheritedFDs maps the names of activated sockets to their file descriptors.
type inheritedFDs map[string][]int

// readActivationEnv parses the socket activation variables. It returns nil if they are unset or meant
// for another process.
func readActivationEnv(env func(string) string) (inheritedFDs, error) {
	if env("LISTEN_FDS") == "" || env("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return nil, nil
	}
	n, err := strconv.Atoi(env("LISTEN_FDS"))
	if err != nil || n < 0 || n > maxActivationFDs {
		return nil, fmt.Errorf("server: LISTEN_FDS=%q is not a valid number of sockets", env("LISTEN_FDS"))
	}
	var names []string
	if text := env("LISTEN_FDNAMES"); text != "" {
		if names = strings.Split(text, ":"); len(names) != n {
			return nil, fmt.Errorf("server: LISTEN_FDNAMES has %d names for %d sockets", len(names), n)
		}
	}
	all := inheritedFDs{}
	for i := range n {
		name := unnamedFDName
		if names != nil {
			name = names[i]
		}
		all[name] = append(all[name], firstActivationFD+i)
	}
	return all, nil
}

// take turns the sockets with the given name into listeners and removes them from all.
func (all inheritedFDs) take(key, name string) (s sockets, err error) {
	fds := all[name]
	if len(fds) == 0 {
		return s, fmt.Errorf("server: %s: no socket named %q was inherited: set FileDescriptorName=%s in the socket unit, and start the node through that unit, or with systemctl restart if it runs", key, name, name)
	}
	delete(all, name)
	for _, fd := range fds {
		if err := s.add(fd, name); err != nil {
			return s, errors.Join(fmt.Errorf("server: %s: socket %q: %w", key, name, err), s.close())
		}
	}
	return s, nil
}

// closeUnused logs and closes the sockets that were not taken. Their clients are then refused, or wait
// for as long as another process keeps the socket open.
func (all inheritedFDs) closeUnused(log *slog.Logger) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, fd := range all[name] {
			log.Warn("an inherited socket is unused, so its clients get no response: add fd:"+name+
				" to server.http or server.https, or change its FileDescriptorName, or remove it from the socket unit",
				"name", name, "fd", fd, "address", addressOfFD(fd))
			_ = unix.Close(fd) // a failure cannot be handled
		}
	}
	clear(all)
}

// addressOfFD returns the local address of a socket, or "" if it is not an IP or Unix socket.
func addressOfFD(fd int) string {
	address, err := unix.Getsockname(fd)
	if err != nil {
		return ""
	}
	switch a := address.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port)).String()
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port)).String()
	case *unix.SockaddrUnix:
		return unixScheme + a.Name
	}
	return ""
}

func (s *sockets) add(fd int, name string) error {
	kind, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
	if err != nil {
		return os.NewSyscallError("getsockopt", err)
	}
	file := os.NewFile(uintptr(fd), name)
	defer file.Close() // package net duplicates the descriptor
	if kind == unix.SOCK_DGRAM {
		packets, err := net.FilePacketConn(file)
		if err != nil {
			return err
		}
		udp, ok := packets.(*net.UDPConn)
		if !ok {
			return errors.Join(errors.New("the datagram socket is not UDP"), packets.Close())
		}
		s.udpConns = append(s.udpConns, udp)
		return nil
	}
	ln, err := net.FileListener(file)
	if err != nil {
		return err
	}
	s.streamListeners = append(s.streamListeners, ln)
	return nil
}

// listenUnix opens a Unix socket and sets its file mode. It replaces a stale socket file, but no other
// file.
func listenUnix(key, path string, mode os.FileMode) (net.Listener, error) {
	ln, err := net.Listen("unix", path)
	if errors.Is(err, syscall.EADDRINUSE) && isStaleSocket(path) {
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("server: %s: remove a stale socket: %w", key, err)
		}
		ln, err = net.Listen("unix", path)
	}
	if err != nil {
		return nil, bindError(key, path, "unix socket", err)
	}
	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(fmt.Errorf("server: %s: %w", key, err), ln.Close())
	}
	return ln, nil
}

// isStaleSocket reports whether path is a socket file without a listener.
func isStaleSocket(path string) bool {
	info, err := os.Lstat(path)
	if err != nil || info.Mode().Type() != os.ModeSocket {
		return false
	}
	c, err := net.Dial("unix", path)
	if err == nil {
		_ = c.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
