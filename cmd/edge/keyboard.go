package main

import (
	"bufio"
	"context"
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// runUntilQuit calls run and returns when it does, or when the user presses q or Ctrl-C. The caller
// must then exit, because run may still be running.
func runUntilQuit(run func() error) error {
	saved, err := unix.IoctlGetTermios(unix.Stdin, unix.TCGETS)
	foreground, _ := unix.IoctlGetInt(unix.Stdin, unix.TIOCGPGRP) // 0 without a terminal
	if err != nil || foreground != unix.Getpgrp() {
		return run()
	}
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGINT, unix.SIGTERM)
	defer stop()
	unbuffered := *saved
	unbuffered.Lflag &^= unix.ICANON | unix.ECHO
	unbuffered.Cc[unix.VMIN], unbuffered.Cc[unix.VTIME] = 1, 0
	_ = unix.IoctlSetTermios(unix.Stdin, unix.TCSETS, &unbuffered) // if this fails, q needs Enter
	defer unix.IoctlSetTermios(unix.Stdin, unix.TCSETS, saved)
	done := make(chan error, 2)
	go func() { done <- run() }()
	go func() {
		if _, err := bufio.NewReader(os.Stdin).ReadString('q'); err == nil {
			done <- nil
		}
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return nil
	}
}
