package main

// process.go starts and stops programs, and reads their CPU time.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// process is a running server.
type process struct {
	name    string
	cmd     *exec.Cmd
	logPath string
	exited  chan struct{}
	group   controlGroup // may be nil
	// adminAddr and token are the address and bearer token of the admin API, if the process is edge.
	adminAddr, token string
}

// startProcess starts a program, which runs until stop is called. Its output goes to a log file in dir.
func startProcess(dir, name, program string, args ...string) (*process, error) {
	p := &process{name: name, cmd: exec.Command(program, args...), logPath: filepath.Join(dir, name+".log"), exited: make(chan struct{})}
	log, err := os.Create(p.logPath)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	go func() {
		p.cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

func (p *process) stop() {
	p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.exited:
	case <-time.After(10 * time.Second):
		p.cmd.Process.Kill()
		<-p.exited
	}
}

// await calls probe until it succeeds. It fails if the process exits or 20 seconds pass.
func (p *process) await(ctx context.Context, probe func() error) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		err := probe()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-p.exited:
			text, _ := os.ReadFile(p.logPath)
			return fmt.Errorf("%s ended: %s", p.name, text)
		case <-ctx.Done():
			return fmt.Errorf("%s does not answer: %w", p.name, err)
		}
	}
}

func httpProbe(url string) func() error {
	return func() error {
		resp, err := client.Get(url)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		_, err = io.Copy(io.Discard, resp.Body)
		return err
	}
}

// cpu returns the user and system time of the process and its children. For a process in a control
// group, it returns the time of the whole group.
func (p *process) cpu() (total time.Duration, err error) {
	if p.group != nil {
		return p.group.cpu()
	}
	pids, err := p.pids()
	for _, pid := range pids {
		used, err := processCPUTime(pid)
		if err != nil {
			return 0, err
		}
		total += used
	}
	return total, err
}

// pids returns the IDs of the process and its children.
func (p *process) pids() ([]int, error) {
	pid := p.cmd.Process.Pid
	pids := []int{pid}
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	if err != nil {
		return nil, err
	}
	for child := range strings.FieldsSeq(string(children)) {
		id, err := strconv.Atoi(child)
		if err != nil {
			return nil, err
		}
		pids = append(pids, id)
	}
	return pids, nil
}

// processCPUTime reads a process's CPU clock. It computes the clock ID as clock_getcpuclockid(3) does.
func processCPUTime(pid int) (time.Duration, error) {
	var used unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|2), &used)
	return time.Duration(used.Nano()), err
}

// freeAddresses returns n addresses from freeAddress.
func freeAddresses(n int) ([]string, error) {
	var all []string
	for len(all) < n {
		address, err := freeAddress()
		if err != nil {
			return nil, err
		}
		if !slices.Contains(all, address) { // the system may offer a port again once it is closed
			all = append(all, address)
		}
	}
	return all, nil
}

// freeAddress returns a loopback address whose port is free for both TCP and UDP.
func freeAddress() (string, error) {
	for range 50 {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return "", err
		}
		address := tcp.Addr().String()
		udp, err := net.ListenPacket("udp", address)
		tcp.Close()
		if err == nil {
			udp.Close()
			return address, nil
		}
	}
	return "", errors.New("no free port")
}

// awaitIdle waits up to five seconds for a server to stop using CPU, so that it does not slow down the
// next server's round.
func (p *process) awaitIdle() {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for range 50 {
		before, _ := p.cpu()
		<-tick.C
		if after, err := p.cpu(); err != nil || after-before < 2*time.Millisecond {
			return
		}
	}
}
