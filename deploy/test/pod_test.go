package test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// pod starts the containers of a pod as a runtime would: in namespaces of their own, with the
// mounts, user and privileges that the manifest gives them. What it is told is in variables, so
// that no text of the manifest is read as a command of this script.
const pod = `
ip link set lo up
ip link add eth0 type veth peer name far
ip addr add 192.0.2.1/24 dev eth0
ip link set eth0 up && ip link set far up
mount -t proc proc "$ROOT/proc"
mount --bind "$DATA" "$ROOT/data"
busybox httpd -p 127.0.0.1:9000 -h "$ROOT/www"

chroot "$ROOT" /bin/sh -ec "$INIT"

as_container() { # called in subshells, so that $! is the program
	exec setpriv --no-new-privs chroot --userspec="$RUN_AS" --groups="$FS_GROUP" "$ROOT" "$@"
}
as_container /edge serve --config /etc/edge/edge.yaml &
node=$!
for try in $(seq 100); do
	(as_container /edge healthcheck --ready 2>/dev/null) && break
	kill -0 $node
	sleep 0.1
done
(as_container /edge get --repeat 2 http://127.0.0.1/)
(as_container /edge drain)
kill -TERM $node
wait $node
echo "stopped with 0"
`

func TestPodStarts(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: only root can start a pod's processes")
	}
	for _, program := range []string{"busybox", "unshare", "setpriv", "ip"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("SKIPPED: %s is not installed; make setup-full installs it", program)
		}
	}
	root := t.TempDir()
	build(t, filepath.Join(root, "edge"))
	mine := t.TempDir()
	if err := os.CopyFS(mine, os.DirFS("../kubernetes")); err != nil {
		t.Fatal(err)
	}
	ran(t, filepath.Join(root, "edge"), "init", "--shape", "kubernetes", "--dir", filepath.Join(mine, "mine"), "--base", "../base")
	objects := render(t, filepath.Join(mine, "mine"))
	spec := objects["DaemonSet"].(*appsv1.DaemonSet).Spec.Template.Spec
	config, secret := objects["ConfigMap"].(*corev1.ConfigMap), objects["Secret"].(*corev1.Secret)

	user, group, fsGroup := *spec.Containers[0].SecurityContext.RunAsUser, *spec.Containers[0].SecurityContext.RunAsGroup, *spec.SecurityContext.FSGroup
	if caps := spec.Containers[0].SecurityContext.Capabilities; len(caps.Add) > 0 || *spec.Containers[0].SecurityContext.AllowPrivilegeEscalation {
		t.Fatal("the test starts a node without capabilities and new privileges, the manifest gives it some")
	}
	for name, text := range config.Data {
		write(t, filepath.Join(root, "etc", "edge", name), text, 0o644, 0)
	}
	for name, text := range secret.Data {
		write(t, filepath.Join(root, "etc", "edge-secret", name), string(text), 0o440, int(fsGroup))
	}
	write(t, filepath.Join(root, "etc", "hosts"), "192.0.2.1 edge-gossip\n127.0.0.1 localhost\n", 0o644, 0)
	write(t, filepath.Join(root, "www", "index.html"), "<p>hello", 0o644, 0)
	for _, dir := range []string{"bin", "data", "proc", "tmp"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	busybox, _ := exec.LookPath("busybox")
	ran(t, "cp", busybox, filepath.Join(root, "bin", "busybox"))
	for _, applet := range []string{"sh", "chown", "sysctl"} {
		if err := os.Symlink("busybox", filepath.Join(root, "bin", applet)); err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", pod)
	data := t.TempDir() // as kubelet makes it: root's, 0755
	cmd.Env = append(os.Environ(), "ROOT="+root, "DATA="+data, "INIT="+initScript(t, spec.InitContainers),
		fmt.Sprintf("RUN_AS=%d:%d", user, group), "FS_GROUP="+strconv.FormatInt(fsGroup, 10),
		"EDGE_NODE=worker-1", "EDGE_DATA=/data", "EDGE_TOKEN="+string(secret.Data["admin.token"]))
	out, err := cmd.CombinedOutput()
	// The directory sets no TTL, so the second request revalidates the stored file.
	if err != nil || !strings.Contains(string(out), "stopped with 0") || !strings.Contains(string(out), "fwd=stale; fwd-status=304") {
		t.Errorf("%v\n%s", err, out)
	}
}

// initScript returns what the init container runs, which must be a script of sh.
func initScript(t *testing.T, all []corev1.Container) string {
	t.Helper()
	if len(all) != 1 || len(all[0].Command) != 3 || all[0].Command[0] != "sh" {
		t.Fatalf("init containers: %v", all)
	}
	return all[0].Command[2]
}

func ran(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}

func write(t *testing.T, path, text string, mode os.FileMode, group int) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(path, 0, group); err != nil {
		t.Fatal(err)
	}
}
