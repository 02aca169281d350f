package main

// cgroup.go creates control groups that limit a server's memory, including its page cache, and count
// its CPU time.

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const cgroupRoot = "/sys/fs/cgroup"

// controlGroup holds the directories of a group: one in cgroup v2, and two in v1 (memory, then
// cpuacct).
type controlGroup []string

// newControlGroup creates a group below root that may use limit bytes of memory.
func newControlGroup(root string, limit int64) (g controlGroup, err error) {
	parents, limitFile, swapFile := []string{""}, "memory.max", "memory.swap.max"
	if _, err := os.Stat(filepath.Join(root, "cgroup.controllers")); err != nil {
		parents, limitFile, swapFile = []string{"memory", "cpuacct"}, "memory.limit_in_bytes", "memory.swappiness"
	}
	for _, parent := range parents {
		dir, err := os.MkdirTemp(filepath.Join(root, parent), "edge-bench-")
		if err != nil {
			g.remove()
			return nil, fmt.Errorf("a control group is %w (it needs root and a writable %s): %w", errUnavailable, root, err)
		}
		g = append(g, dir)
	}
	if err := os.WriteFile(filepath.Join(g[0], limitFile), fmt.Append(nil, limit), 0o644); err != nil {
		g.remove()
		return nil, fmt.Errorf("a memory limit is %w (it needs the memory controller in %s): %w", errUnavailable, root, err)
	}
	_ = os.WriteFile(filepath.Join(g[0], swapFile), []byte("0"), 0o644) // absent on kernels without swap
	return g, nil
}

// command wraps a command line so that the program is in the group before it allocates or forks.
func (g controlGroup) command(program string, args []string) (string, []string) {
	if g == nil {
		return program, args
	}
	const enter = `while [ "$1" != -- ]; do echo $$ >"$1/cgroup.procs" || exit; shift; done; shift; exec "$@"`
	return "sh", slices.Concat([]string{"-c", enter, "sh"}, g, []string{"--", program}, args)
}

var (
	cpuUsageV1 = regexp.MustCompile(`^(\d+)`)
	cpuUsageV2 = regexp.MustCompile(`usage_usec (\d+)`)
)

// cpu returns the user and system time of all processes that have run in the group.
func (g controlGroup) cpu() (time.Duration, error) {
	file, pattern, unit := filepath.Join(g[0], "cpu.stat"), cpuUsageV2, time.Microsecond
	if len(g) > 1 {
		file, pattern, unit = filepath.Join(g[1], "cpuacct.usage"), cpuUsageV1, time.Nanosecond
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	used, err := firstNumber(file, pattern, string(text))
	return time.Duration(used) * unit, err
}

// remove deletes the group. It kills workers that have outlived their server.
func (g controlGroup) remove() {
	for _, dir := range g {
		err := os.Remove(dir)
		for deadline := time.Now().Add(30 * time.Second); errors.Is(err, syscall.EBUSY) && time.Now().Before(deadline); err = os.Remove(dir) {
			members, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
			for member := range strings.FieldsSeq(string(members)) {
				if pid, _ := strconv.Atoi(member); pid > 0 {
					syscall.Kill(pid, syscall.SIGKILL)
				}
			}
			<-time.After(50 * time.Millisecond)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "bench:", err)
		}
	}
}
