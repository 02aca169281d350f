// Package listen validates listen addresses, explains bind errors, and tracks listening sockets
// so that a restart can hand them over.
package listen

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
)

// AddressProblem returns why address is not a valid host:port to listen on, or "" if it is valid.
func AddressProblem(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Sprintf("%q is not a valid address: write host:port, such as 127.0.0.1:8080, [::1]:8080 or :8080", address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Sprintf("%q is not a valid port: write a number from 0 to 65535", port)
	} else if strconv.FormatUint(n, 10) != port {
		return fmt.Sprintf("%q is not a valid port: remove the leading zeros", port)
	}
	if host != "" && !strings.EqualFold(host, "localhost") {
		if _, err := netip.ParseAddr(host); err != nil {
			return fmt.Sprintf("%q is not a valid listen host: write an IP address or localhost, or omit it for all interfaces", host)
		}
	}
	return ""
}

// Overlap reports whether two addresses cannot both be bound.
func Overlap(a, b string) bool {
	x, y := Parse(a), Parse(b)
	return x.Port() != 0 && x.Port() == y.Port() && (x.Addr() == y.Addr() || x.Addr().IsUnspecified() || y.Addr().IsUnspecified())
}

// OverlapHint returns text for the end of a message about two overlapping addresses, or "" if the overlap is obvious.
func OverlapHint(a, b string) string {
	if a == b || !Parse(a).Addr().IsUnspecified() && !Parse(b).Addr().IsUnspecified() {
		return ""
	}
	return "; 0.0.0.0 and [::] each include all IPv4 and IPv6 addresses"
}

// Parse returns the canonical form of a listen address, or the zero value if it is not host:port.
func Parse(address string) netip.AddrPort {
	host, port, _ := net.SplitHostPort(address)
	switch strings.ToLower(host) {
	case "", "0.0.0.0": // package net opens a dual-stack socket for either
		host = "::"
	case "localhost":
		host = "127.0.0.1"
	}
	parsed, _ := netip.ParseAddrPort(net.JoinHostPort(host, port))
	return parsed
}

// AddBindHint adds a hint to a bind error about how to fix it.
func AddBindHint(err error) error {
	hint := ""
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		hint = ": another program is using it: stop that program, or choose another address"
	case errors.Is(err, syscall.EACCES):
		hint = ": ports below 1024 require root or CAP_NET_BIND_SERVICE: choose a higher port, or grant the capability"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		hint = ": this machine has no such address: choose a local address, or omit it to listen on all interfaces"
	}
	return fmt.Errorf("%w%s", err, hint)
}
