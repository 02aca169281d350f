package e2e

// machine_test.go gives a test its own Debian machine: the host's files under a temporary overlay, with
// systemd as PID 1. Nothing that is installed or enabled there changes the host.

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// bootScript sets up the machine's root file system and execs systemd as PID 1. It hides the host's
// enabled units, so systemd starts only the units that it needs itself.
const bootScript = `set -e
mount --make-rprivate /
mount -t tmpfs tmpfs "$1"
mkdir "$1/upper" "$1/work" "$1/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" "$1/root"
cd "$1/root"
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs tmpfs run
mount -t tmpfs tmpfs tmp
echo edge >etc/hostname
mount --rbind /dev dev
rm -rf etc/systemd/system/*.wants etc/edge var/lib/edge usr/local/bin/edge
rm -f var/lib/man-db/auto-update # or each installation indexes all manual pages
# udev would derive the same MAC address for all machines from the host's machine ID.
for unit in udevd.service udevd-control.socket udevd-kernel.socket udev-trigger.service; do
	ln -sf /dev/null "etc/systemd/system/systemd-$unit"
done
mkdir before
pivot_root . before
umount -l /before
exec /usr/lib/systemd/systemd --unit=basic.target --log-target=null --show-status=0
`

// bootedMachine is a machine that runs systemd.
type bootedMachine struct {
	*machine
	pid int // of its systemd, as seen from the host
}

// boot starts systemd in the network namespace of m.
func boot(t *testing.T, m *machine) *bootedMachine {
	t.Helper()
	requireProgram(t, "unshare")
	requireProgram(t, "systemctl")
	if _, err := os.Stat("/usr/lib/systemd/systemd"); err != nil {
		t.Skip("SKIPPED: systemd is not installed; make setup installs it where it may")
	}
	p := start(t, "sh", "-ec", `echo $$ >"$0/cgroup.procs"; exec "$@"`, machineControlGroup(t, m), "ip", "netns", "exec", m.name,
		"env", "container=other", "unshare", "--mount", "--uts", "--ipc", "--pid", "--cgroup", "--fork", "--kill-child",
		"sh", "-c", bootScript, "boot", t.TempDir())
	b := &bootedMachine{machine: m}
	eventually(t, "systemd runs on the machine", func() bool {
		if !p.running() {
			t.Skipf("SKIPPED: no machine can be booted here: %s", tail(p.output.String(), 3))
		}
		children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.cmd.Process.Pid))
		if err != nil {
			return false
		}
		if _, err := fmt.Sscan(string(children), &b.pid); err != nil {
			return false
		}
		out, _ := b.command("", "systemctl is-system-running").CombinedOutput()
		state := strings.TrimSpace(string(out))
		return state == "running" || state == "degraded"
	})
	return b
}

// machineControlGroup creates the root cgroup for a machine. Machines that shared a root would stop
// each other's services.
func machineControlGroup(t *testing.T, m *machine) string {
	t.Helper()
	mount := regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 `).FindStringSubmatch(readText(t, "/proc/mounts"))
	if mount == nil {
		t.Skip("SKIPPED: no machine can be booted here: cgroup2 is not mounted")
	}
	dir := filepath.Join(mount[1], m.name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Skipf("SKIPPED: no machine can be booted here: %v", err)
	}
	t.Cleanup(func() {
		eventually(t, "the machine's control groups are removed", func() bool {
			return exec.Command("find", dir, "-type", "d", "-delete").Run() == nil
		})
	})
	return dir
}

// command returns a command that runs a shell script in dir on the machine. The script stops at the
// first failure.
func (b *bootedMachine) command(dir, script string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), 10*waitTimeout)
	cmd := exec.CommandContext(ctx, "nsenter", "-t", fmt.Sprint(b.pid), "-a", "--wd="+b.path(dir), "bash", "-euo", "pipefail", "-c", script)
	cmd.WaitDelay = time.Second
	cmd.Cancel = func() error { defer cancel(); return cmd.Process.Kill() }
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C.UTF-8"}
	return cmd
}

// path returns the host's path for a file on the machine.
func (b *bootedMachine) path(name string) string {
	return filepath.Join(fmt.Sprintf("/proc/%d/root", b.pid), name)
}
