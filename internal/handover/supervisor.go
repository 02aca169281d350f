package handover

import (
	"errors"
	"os"
	"strconv"
	"strings"
)

// CheckSupervisor returns an error if the exit of this process is known to end its successor too.
func CheckSupervisor() error {
	initCommand, _ := os.ReadFile("/proc/1/cmdline") // unreadable in the service's sandbox
	return checkSupervisor(os.Getpid(), os.Getppid(), os.Args, string(initCommand), os.Getenv)
}

func checkSupervisor(pid, parent int, args []string, initCommand string, env func(string) string) error {
	startedByInit := parent == 1 && env(roleVariable) == "" && strings.HasSuffix(initCommand, "\x00"+strings.Join(args, "\x00")+"\x00")
	switch {
	case pid == 1, startedByInit: // such as tini, which exits with its command
		return errors.New("edge is the main process of a container, which would stop: use a rolling update")
	case env("SYSTEMD_EXEC_PID") == strconv.Itoa(pid) && env("NOTIFY_SOCKET") == "":
		return errors.New("systemd would stop the service: set Type=notify in its unit, and use systemctl restart once")
	}
	return nil
}
