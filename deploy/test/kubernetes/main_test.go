// Package kubernetes runs docs/guides/kubernetes.md on a real cluster of three nodes.
//
// The test binary runs itself in four roles. The first process installs the programs and cleans up
// (main_test.go). The sandbox is PID 1 in new namespaces, and each node is a process with its own
// nested namespaces (sandbox_test.go). The tests run in the same namespaces as the control plane
// (cluster_test.go).
package kubernetes

import (
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	roleVariable = "EDGE_TEST_ROLE"
	source       = "../../.."
	cniPlugins   = "/usr/lib/cni"
)

var (
	condaPackages  = []string{"kubernetes-server=1.34", "kubernetes-node=1.34", "kubernetes-client=1.34", "etcd", "coredns", "prometheus"}
	debianPrograms = []string{"containerd", "ctr", "runc", cniPlugins + "/bridge", "busybox", "conntrack", "xtables-legacy-multi", "ip", "nsenter", "skopeo"}
)

// unsupported is a reason why this machine cannot run the cluster.
type unsupported string

func (u unsupported) Error() string { return string(u) }

func TestMain(m *testing.M) {
	var err error
	switch role := os.Getenv(roleVariable); role {
	case "":
		err = supervise()
	case "sandbox":
		err = runSandbox()
	case "tests":
		if err = startCluster(); err == nil {
			os.Exit(m.Run())
		}
		printLogs()
	default:
		err = runNode(role)
	}
	if reason, ok := errors.AsType[unsupported](err); ok {
		fmt.Printf("SKIPPED: tests on Kubernetes (%s)\n", reason)
	} else if err != nil {
		fmt.Println("FAIL:", err)
		os.Exit(1)
	}
}

// self returns a command that starts this binary in another role, with the same flags.
func self(ctx context.Context, role string, namespaces uintptr) *exec.Cmd {
	args := slices.DeleteFunc(slices.Clone(os.Args[1:]), func(arg string) bool { return strings.HasPrefix(arg, "-test.testlogfile") })
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), roleVariable+"="+role), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: namespaces}
	return cmd
}

// supervise prepares a temporary directory and cgroups, runs the sandbox, and removes both.
func supervise() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE)
	defer stop()
	os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin")
	if err := checkMachine(); err != nil {
		return err
	}
	name := fmt.Sprintf("edge-test-%d", os.Getpid())
	groups, err := createCgroups(name)
	defer func() { err = errors.Join(err, removeCgroups(groups)) }()
	if err != nil {
		return unsupported("cannot create cgroups: " + err.Error())
	}
	tools, err := installTools(ctx)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", name+"-")
	if err != nil {
		return err
	}
	defer func() {
		if failed := os.RemoveAll(dir); failed != nil {
			err = errors.Join(err, failed)
		}
	}()
	if err := build(ctx, dir); err != nil {
		return err
	}

	// When the sandbox's PID 1 exits, the kernel kills all its other processes, which also removes
	// their mounts and networks.
	runtime.LockOSThread() // Pdeathsig refers to this thread
	cmd := self(ctx, "sandbox", sandboxNamespaces)
	cmd.SysProcAttr.Pdeathsig, cmd.SysProcAttr.Setpgid = syscall.SIGKILL, true
	cmd.Env = []string{roleVariable + "=sandbox", "DIR=" + dir, "TOOLS=" + tools, "CGROUPS=" + strings.Join(groups, ":")}
	return cmd.Run()
}

func checkMachine() error {
	if os.Geteuid() != 0 {
		return unsupported("they need root")
	}
	if _, err := os.Stat("/sys/fs/cgroup/memory/memory.limit_in_bytes"); err != nil {
		return unsupported("they need cgroup v1, and this machine has cgroup v2 or none")
	}
	if runtime.GOARCH != "amd64" || runtime.NumCPU() < 2 {
		return unsupported("they need amd64 and two cores")
	}
	for _, program := range debianPrograms {
		if _, err := exec.LookPath(program); err != nil {
			return unsupported("no " + program + "; tools/setup.sh kubernetes installs it on Debian")
		}
	}
	if busybox, _ := exec.LookPath("busybox"); !isStatic(busybox) {
		return unsupported("busybox is not static; Debian package busybox-static")
	}
	probe := exec.Command("xtables-legacy-multi", "iptables", "-t", "nat", "-L", "-n")
	probe.SysProcAttr = &syscall.SysProcAttr{Cloneflags: sandboxNamespaces}
	if out, err := probe.CombinedOutput(); err != nil {
		return unsupported(fmt.Sprintf("they need new namespaces with legacy iptables: %v %s", err, out))
	}
	return nil
}

func isStatic(program string) bool {
	f, err := elf.Open(program)
	if err != nil {
		return false
	}
	defer f.Close()
	return f.Section(".interp") == nil
}

// installTools returns a directory with the programs from conda-forge. It is kept for later
// runs, until make clean.
func installTools(ctx context.Context) (string, error) {
	dir, err := filepath.Abs(source + "/bin/kubernetes")
	if err != nil {
		return "", err
	}
	stamp, want := dir+"/installed", strings.Join(condaPackages, " ")
	if got, _ := os.ReadFile(stamp); string(got) == want {
		return dir, nil
	}
	if _, err := exec.LookPath("micromamba"); err != nil {
		return "", unsupported("no micromamba, which installs Kubernetes from conda-forge")
	}
	fmt.Println("installing", want)
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	args := append([]string{"create", "--yes", "--quiet", "--prefix", dir, "--override-channels", "--channel", "conda-forge"}, condaPackages...)
	if _, err := output(exec.CommandContext(ctx, "micromamba", args...)); ctx.Err() != nil {
		return "", ctx.Err()
	} else if err != nil {
		return "", unsupported("cannot install Kubernetes from conda-forge: " + err.Error())
	}
	return dir, os.WriteFile(stamp, []byte(want), 0o644)
}

// build copies the source to dir, and builds edge, its image and an ACME server there.
func build(ctx context.Context, dir string) error {
	begun := time.Now()
	makeImage, err := block(source+"/docs/guides/kubernetes.md", "make image")
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", `chmod 755 "$0"; mkdir "$0/source" "$0/bin" "$0/tmp"
tar -c --exclude ./.git --exclude ./bin --exclude ./dist --exclude ./data --exclude ./bench --exclude ./`+overlay+` . | tar -x -C "$0/source"
cd "$0/source"
export TMPDIR="$0/tmp" CGO_ENABLED=0
go build -modfile=tools/go.mod -o ../bin github.com/letsencrypt/pebble/v2/cmd/pebble
`+makeImage+"cp bin/edge ../bin", dir)
	cmd.Dir, cmd.SysProcAttr = source, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	_, err = output(cmd)
	fmt.Println("built in", time.Since(begun).Round(time.Second))
	return err
}

// output runs a command and returns its combined output. An error includes that output.
func output(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out), err
}

// shell runs a script, which stops at the first failure.
func shell(script string) (string, error) { return output(exec.Command("sh", "-ec", script)) }

// patience is the timeout for waits whose duration is not under test.
const patience = 4 * time.Minute

// retry calls try once a second until it succeeds. After limit, it returns the last error.
func retry(limit time.Duration, try func() error) error {
	for deadline := time.Now().Add(limit); ; <-time.After(time.Second) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

func retryShell(script string) error {
	return retry(patience, func() error { _, err := shell(script); return err })
}

// writeFiles writes files, given as alternating paths and contents, and creates their directories.
func writeFiles(pairs ...string) error {
	for pair := range slices.Chunk(pairs, 2) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(pair[0]), 0o755), os.WriteFile(pair[0], []byte(pair[1]), 0o644)); err != nil {
			return err
		}
	}
	return nil
}
