package kubernetes

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// ownCgroups returns this process's path in each cgroup v1 hierarchy, keyed by the hierarchy's
// controllers, such as "cpu,cpuacct".
func ownCgroups() (map[string]string, error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	paths := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if f := strings.SplitN(strings.TrimSpace(line), ":", 3); f[1] != "" && !strings.HasPrefix(f[1], "name=") {
			paths[f[1]] = f[2]
		}
	}
	return paths, err
}

// createCgroups creates a child in each of this process's cgroups. It returns the directories that it
// created, even on error.
func createCgroups(name string) (dirs []string, err error) {
	own, err := ownCgroups()
	if err != nil {
		return nil, err
	}
	for controllers, path := range own {
		dir := filepath.Join("/sys/fs/cgroup", controllers, path, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			return dirs, err
		}
		dirs = append(dirs, dir)
		for _, file := range []string{"/cpuset.cpus", "/cpuset.mems"} { // a new cpuset is empty
			if value, missing := os.ReadFile(filepath.Dir(dir) + file); missing == nil {
				err = errors.Join(err, os.WriteFile(dir+file, value, 0))
			}
		}
		if slices.Contains(strings.Split(controllers, ","), "cpu") { // otherwise the whole cluster gets the CPU share of a single process
			err = errors.Join(err, os.WriteFile(dir+"/cpu.shares", []byte("8192"), 0))
		}
	}
	return dirs, err
}

// enterCgroups moves this process into dirs, and mounts a /sys that shows only those. The new
// cgroup namespace belongs to the calling thread, which must be locked and start all children.
func enterCgroups(dirs []string) error {
	own, err := ownCgroups()
	for _, dir := range dirs {
		err = errors.Join(err, os.WriteFile(dir+"/cgroup.procs", []byte("0"), 0))
	}
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Unshare(unix.CLONE_NEWCGROUP), unix.Unmount("/sys", unix.MNT_DETACH)); err != nil {
		return err
	}
	script := "mount -t sysfs -o ro sysfs /sys; mount -t tmpfs none /sys/fs/cgroup; cd /sys/fs/cgroup\n"
	for controllers := range own {
		script += strings.ReplaceAll("mkdir @; mount -t cgroup -o @ cgroup @\n", "@", controllers)
		for name := range strings.SplitSeq(controllers, ",") {
			if name != controllers {
				script += "ln -s " + controllers + " " + name + "\n"
			}
		}
	}
	_, err = shell(script)
	return err
}

// removeCgroups removes dirs and their children, once the last process in them has ended.
func removeCgroups(dirs []string) error {
	return retry(time.Minute, func() (err error) {
		for _, top := range dirs {
			var all []string
			_ = filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
				if err == nil && d.IsDir() {
					all = append(all, path)
				}
				return nil
			})
			for _, dir := range slices.Backward(all) {
				err = errors.Join(err, os.Remove(dir))
			}
		}
		return err
	})
}
