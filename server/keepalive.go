package server

// keepalive.go sets TCP keep-alive once on a listening socket. Linux copies the options to
// each accepted connection, which saves four system calls for each.

import (
	"context"
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// These match the defaults of package net, which it sets on each connection of a socket from systemd.
const (
	keepAliveSeconds = 15
	keepAliveProbes  = 9
)

// listenKeepAlive is like net.Listen for TCP, but sets keep-alive on the listening socket.
func listenKeepAlive(address string) (net.Listener, error) {
	ln, err := (&net.ListenConfig{KeepAlive: -1}).Listen(context.Background(), "tcp", address)
	if err != nil || setKeepAlive(ln.(*net.TCPListener)) == nil {
		return ln, err
	}
	// Older kernels refuse the options on a Multipath TCP socket.
	_ = ln.Close() // it has accepted nothing
	return net.Listen("tcp", address)
}

func setKeepAlive(ln *net.TCPListener) error {
	socket, err := ln.SyscallConn()
	if err != nil {
		return err
	}
	var sockoptErr error
	err = socket.Control(func(fd uintptr) {
		sockoptErr = errors.Join(
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1),
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, keepAliveSeconds),
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, keepAliveSeconds),
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepAliveProbes))
	})
	return errors.Join(err, sockoptErr)
}
