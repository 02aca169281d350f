package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	nodeNamespaces    = syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS
	sandboxNamespaces = nodeNamespaces | syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC

	// state is the path of the temporary directory inside the sandbox. The host's other files are
	// read-only there.
	state = "/mnt"
	// gateway is the address of the control plane, and of the tests' clients and servers. The sandbox
	// has no route to outside networks.
	gateway = "192.0.2.1"
)

// The kubelet requires these host-wide sysctl values. To leave the host unchanged, files with those
// values are mounted over /proc/sys.
const isolateKernel = `
mount -t proc proc /proc
mount -t tmpfs none /run
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	file=$(mktemp -p /run)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done
for dir in vm kernel fs; do
	mount --rbind /proc/sys/$dir /proc/sys/$dir
	mount -o remount,bind,ro /proc/sys/$dir
done
`

// runSandbox isolates the new namespaces, runs the tests in them and reaps orphans.
func runSandbox() error {
	runtime.LockOSThread()
	if os.Getpid() != 1 {
		return errors.New("the sandbox needs its own namespaces: unset " + roleVariable)
	}
	os.Setenv("PATH", state+"/bin:"+state+"/tools/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if _, err := shell(`mkdir "$DIR/tools" "$DIR/log"; mount --bind "$TOOLS" "$DIR/tools"; mount --rbind "$DIR" ` + state + isolateKernel); err != nil {
		return err
	}
	if err := errors.Join(os.Chdir(state), enterCgroups(strings.Split(os.Getenv("CGROUPS"), ":")), protectFiles()); err != nil {
		return err
	}
	for name, value := range map[string]string{"HOME": state, "TMPDIR": state + "/tmp", "KUBECONFIG": kubeconfig, "SSL_CERT_FILE": serverCert} {
		os.Setenv(name, value)
	}
	tests := self(context.Background(), "tests", 0)
	if err := tests.Start(); err != nil {
		return err
	}
	for {
		var status syscall.WaitStatus
		if pid, _ := syscall.Wait4(-1, &status, 0, nil); pid == tests.Process.Pid {
			os.Exit(status.ExitStatus() & 0xff)
		}
	}
}

// protectFiles makes every mount read-only, except those that the sandbox has made for itself.
func protectFiles() error {
	readOnly, writable := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}
	if err := unix.MountSetattr(unix.AT_FDCWD, "/", unix.AT_RECURSIVE, readOnly); err != nil {
		return unsupported("they need mount_setattr of Linux 5.12: " + err.Error())
	}
	var err error
	for path, flags := range map[string]uint{state: 0, "/proc": 0, "/run": 0, "/sys/fs/cgroup": unix.AT_RECURSIVE} {
		err = errors.Join(err, unix.MountSetattr(unix.AT_FDCWD, path, flags, writable))
	}
	if err == nil {
		_, err = shell("mount -t tmpfs none /var/tmp; mount -t tmpfs none /var/lib; mount -t tmpfs none /tmp")
	}
	return err
}

// A node is a machine of the cluster, numbered from 1.
type node int

var nodes = []node{1, 2, 3}

func (n node) name() string    { return fmt.Sprintf("n%d", n) }
func (n node) address() string { return fmt.Sprintf("192.0.2.1%d", n) }
func (n node) pods() string    { return fmt.Sprintf("10.244.%d.0/24", n) }
func (n node) dir() string     { return state + "/" + n.name() }

// start starts the node's process and connects its network to the bridge.
func (n node) start() error {
	cmd := self(context.Background(), n.name(), nodeNamespaces)
	connected, err := cmd.StdinPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		return err
	}
	defer connected.Close()
	_, err = shell(fmt.Sprintf(`mkdir %[5]s; echo %[2]d >%[5]s/pid
ip link add %[1]s type veth peer name eth0 netns %[2]d
ip link set %[1]s master br0 up
ip route add %[3]s via %[4]s`, n.name(), cmd.Process.Pid, n.pods(), n.address(), n.dir()))
	return err
}

// command returns a command that runs a script on the node.
func (n node) command(script string) *exec.Cmd {
	return exec.Command("sh", "-ec", `exec nsenter --target "$(cat "$0/pid")" --net --mount --uts --wd="$PWD" sh -ec "$1"`, n.dir(), script)
}

const containerdConfig = `version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "/var/lib/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "` + pauseImage + `"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "` + cniPlugins + `"
conf_dir = "/var/lib/cni-config"
`

const cniConfig = `{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
"ipam": {"type": "host-local", "subnet": %q, "routes": [{"dst": "0.0.0.0/0"}]}}]}`

// The kubelet never evicts pods or garbage-collects images, whatever the host's memory and disk usage.
const kubeletConfig = `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
clusterDNS: [` + gateway + `]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
protectKernelDefaults: true
oomScoreAdj: 0
maxOpenFiles: %d
evictionHard: {memory.available: "0%%", nodefs.available: "0%%", imagefs.available: "0%%"}
enforceNodeAllocatable: []
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
volumePluginDir: /var/lib/volume-plugins
`

// runNode runs containerd, the kubelet and kube-proxy in the node's namespaces.
func runNode(name string) error {
	runtime.LockOSThread()
	var n node
	if _, err := fmt.Sscanf(name, "n%d", &n); err != nil || os.Getenv("KUBECONFIG") != kubeconfig {
		return errors.New("a node runs only in the sandbox: unset " + roleVariable)
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // until eth0 exists
	groups, err := createCgroups(name)
	if err = errors.Join(err, enterCgroups(groups), unix.Sethostname([]byte(name))); err != nil {
		return err
	}
	script := fmt.Sprintf(`cd %s; mkdir lib log
mount --bind lib /var/lib; mount --bind log /var/log; mount -t tmpfs none /run; mount --make-rshared /
ip link set lo up; ip address add %s/24 dev eth0; ip link set eth0 up; ip route add default via %s
echo 1 >/proc/sys/net/ipv4/ip_forward
`, n.dir(), n.address(), gateway)
	for _, other := range nodes {
		if other != n {
			script += fmt.Sprintf("ip route add %s via %s\n", other.pods(), other.address())
		}
	}
	var files unix.Rlimit
	_, err = shell(script)
	if err = errors.Join(err, unix.Getrlimit(unix.RLIMIT_NOFILE, &files)); err != nil {
		return err
	}
	if err := writeFiles("/var/lib/containerd.toml", containerdConfig, "/var/lib/kubelet.yaml", fmt.Sprintf(kubeletConfig, files.Max),
		"/var/lib/cni-config/10.conflist", fmt.Sprintf(cniConfig, n.pods())); err != nil {
		return err
	}
	err = steps(
		daemon(name+"-containerd", "containerd --config /var/lib/containerd.toml"),
		until("ctr -n k8s.io images import "+helperImages),
		until("kubectl get --raw /readyz"),
		daemon(name+"-kubelet", "kubelet --config /var/lib/kubelet.yaml --kubeconfig $KUBECONFIG --housekeeping-interval 60s --node-ip "+n.address()),
		daemon(name+"-proxy", "kube-proxy --kubeconfig $KUBECONFIG --proxy-mode iptables --cluster-cidr 10.244.0.0/16 --oom-score-adj 0"+
			" --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0"),
	)
	for err == nil || errors.Is(err, syscall.EINTR) { // this process keeps the namespaces alive
		err = unix.Pause()
	}
	return err
}
