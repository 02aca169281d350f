package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// mountSmallDisk mounts a tmpfs of the given size, and returns its directory.
func mountSmallDisk(t *testing.T, mebibytes int) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%dm", mebibytes), "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: no file system of its own can be mounted (it takes root): %s", out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "-l", dir).CombinedOutput(); err != nil {
			t.Errorf("umount: %s", out)
		}
	})
	return dir
}

// metric returns the value of the first series that matches.
func metric(t *testing.T, n *node, series string) float64 {
	t.Helper()
	m := regexp.MustCompile(`(?m)^` + series + ` ([0-9.e+]+)$`).FindStringSubmatch(n.metrics(t))
	if m == nil {
		t.Fatal("no metric ", series)
	}
	v, err := strconv.ParseFloat(m[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// With a full disk, the node keeps serving and reports the problem. It uses the disk again when space
// is freed.
func TestFullDisk(t *testing.T) {
	o := startOrigin(t)
	disk := mountSmallDisk(t, 24)
	ballast := filepath.Join(disk, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 20<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	n := startOnDisk(t, o, filepath.Join(disk, "cache"))
	fetch := newObjectFetcher(t, n)
	for i := range 60 {
		fetch(i)
	}
	i := 100
	eventually(t, "a metric says that the disk is full", func() bool { // objects are written in the background
		fetch(i)
		i++
		return metric(t, n, `edge_store_disk_errors_total\{[^}]*operation="write"\}`) > 0
	})
	eventually(t, "edge status names the disk and the cause", func() bool {
		fetch(i)
		i++
		return regexp.MustCompile(`DEGRADED +disk ` + disk + `/cache is full: .*no space left on device`).MatchString(edge(t, "status", "--data", n.dataDir))
	})
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	awaitDiskRecovery(t, n, fetch)
}

// startOnDisk starts a node with little memory and a disk tier in dir.
func startOnDisk(t *testing.T, o *sampleOrigin, dir string) *node {
	t.Helper()
	n, _ := startConfigured(t, `
server: {http: ["{http}"], https: ["{https}"]}
admin: {listen: "{admin}"}
data: "{data}"
store:
  memory: {bytes: 16MiB}
  disk: [{path: "`+dir+`", bytes: 64MiB}]
origins: {o: {url: "`+o.url+`"}}
hosts: [{names: ["*"], origin: o}]
`)
	return n
}

// newObjectFetcher returns a function that requests object i twice, so that the disk tier admits it,
// and checks both responses.
func newObjectFetcher(t *testing.T, n *node) func(i int) {
	c := newClient(t, n, "h1")
	const size = 500_000
	return func(i int) {
		t.Helper()
		target := scriptedResponseTarget("size", fmt.Sprint(size), "header", "Cache-Control: max-age=600", "full", fmt.Sprint(i))
		for range 2 {
			checkPattern(t, target, c.get(t, target), size)
		}
	}
}

// diskInState reports whether the node's only cache directory is in the given state.
func diskInState(t *testing.T, n *node, state string) bool {
	t.Helper()
	return metric(t, n, `edge_store_disk_state\{[^}]*state="`+state+`"\}`) == 1
}

// awaitDiskRecovery waits until the disk tier stores objects again. After failed writes, the store
// backs off for up to 30 seconds.
func awaitDiskRecovery(t *testing.T, n *node, fetch func(i int)) {
	t.Helper()
	stored, i := metric(t, n, `edge_store_disk_stored_total\{[^}]*\}`), 1000
	eventuallyWithin(t, 3*waitTimeout, "the disk is used again", func() bool {
		fetch(i)
		i++
		return metric(t, n, `edge_store_disk_stored_total\{[^}]*\}`) > stored+5 && diskInState(t, n, "serving")
	})
}

// A loopDevice is an ext4 file system in an image file, which can be made to fail.
type loopDevice struct{ image, dir string }

func newLoopDevice(t *testing.T) loopDevice {
	t.Helper()
	requireProgram(t, "mkfs.ext4")
	d := loopDevice{filepath.Join(t.TempDir(), "image"), t.TempDir()}
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(d.image, 160<<20); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mkfs.ext4", "-q", d.image).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: mkfs.ext4: %s", out)
	}
	if out, err := d.mount(); err != nil {
		t.Skipf("SKIPPED: no loop device can be mounted (it takes root, and a kernel with loop devices and ext4): %s", out)
	}
	t.Cleanup(func() {
		for exec.Command("umount", "-l", d.dir).Run() == nil {
		}
	})
	return d
}

// mount uses a new loop device each time. Otherwise the kernel would reuse the failed file system while
// a process still has files open on it.
func (d loopDevice) mount() ([]byte, error) {
	loop, err := exec.Command("losetup", "-f", "--show", d.image).CombinedOutput()
	if err != nil {
		return loop, err
	}
	name := strings.TrimSpace(string(loop))
	out, err := exec.Command("mount", "-o", "errors=remount-ro", name, d.dir).CombinedOutput()
	// The kernel defers the detach until the device is no longer in use.
	if detached, detachErr := exec.Command("losetup", "-d", name).CombinedOutput(); err == nil && detachErr != nil {
		return detached, detachErr
	}
	return out, err
}

// remount unmounts the failed file system and mounts it again, as an operator would.
func (d loopDevice) remount(t *testing.T) {
	t.Helper()
	if out, err := exec.Command("umount", "-l", d.dir).CombinedOutput(); err != nil {
		t.Fatalf("umount: %s", out)
	}
	if out, err := d.mount(); err != nil {
		t.Fatalf("mount: %s", out)
	}
}

// failIO makes every read and write on the file system fail with EIO.
func (d loopDevice) failIO(t *testing.T) {
	t.Helper()
	const shutdown, noFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	f, err := os.Open(d.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noFlush); err != nil {
		t.Skipf("SKIPPED: this kernel shuts no ext4 down: %v", err)
	}
}

// makeReadOnly triggers an ext4 error, so that the kernel makes the file system read-only at once.
// Unlike a remount, this works while files are open for writing.
func (d loopDevice) makeReadOnly(t *testing.T) {
	t.Helper()
	out, err := exec.Command("findmnt", "-no", "SOURCE", d.dir).Output()
	if err != nil {
		t.Skip("SKIPPED: findmnt: ", err)
	}
	trigger := filepath.Join("/sys/fs/ext4", filepath.Base(strings.TrimSpace(string(out))), "trigger_fs_error")
	if err := os.WriteFile(trigger, []byte("a test\n"), 0); err != nil {
		t.Skip("SKIPPED: this kernel has no way to make ext4 fail: ", err)
	}
}

// While a real file system fails, all responses are correct and the failure is reported. The disk is
// used again after it recovers.
func TestFailingDisk(t *testing.T) {
	full(t)
	t.Parallel()
	for name, fail := range map[string]func(loopDevice, *testing.T){"EIO": loopDevice.failIO, "EROFS": loopDevice.makeReadOnly} {
		t.Run(name, func(t *testing.T) {
			d := newLoopDevice(t)
			o := startOrigin(t)
			n := startOnDisk(t, o, filepath.Join(d.dir, "cache"))
			fetch := newObjectFetcher(t, n)
			const objects = 60 // 30 MB, twice the memory tier
			for i := range objects {
				fetch(i)
			}
			eventually(t, "objects are on disk", func() bool {
				if diskObjects(t, n) >= objects*9/10 {
					return true
				}
				for i := range objects { // some may have been evicted before they were written
					fetch(i)
				}
				return false
			})
			unix.Sync() // the directory must be there when the file system is mounted again
			fail(d, t)
			i := 100
			eventually(t, "the failure shows", func() bool {
				fetch(i)
				i++
				return diskInState(t, n, "broken")
			})
			for i := range objects {
				fetch(i)
			}
			if metric(t, n, `edge_store_disk_errors_total\{[^}]*operation="write"\}`) == 0 {
				t.Error("writes fail and no metric says so")
			}
			if n.readyStatus() != 200 {
				t.Error("the node is not ready because its disk fails")
			}
			n.awaitOutput(t, "directory is broken")
			found := false
			for _, tier := range n.status(t).Store {
				found = found || tier.State == "broken" && tier.Error != ""
			}
			if !found {
				t.Errorf("status says %+v", n.status(t).Store)
			}
			d.remount(t)
			awaitDiskRecovery(t, n, fetch)
			for i := range objects {
				fetch(i)
			}
		})
	}
}

// A directory that is read-only at startup is skipped, and is used once it becomes writable.
func TestReadOnlyAtStart(t *testing.T) {
	full(t)
	disk := mountSmallDisk(t, 100)
	remount := func(how string) {
		t.Helper()
		if out, err := exec.Command("mount", "-o", "remount,"+how, disk).CombinedOutput(); err != nil {
			t.Skipf("SKIPPED: mount -o remount,%s: %s", how, out)
		}
	}
	remount("ro")
	o := startOrigin(t)
	n := startOnDisk(t, o, filepath.Join(disk, "cache"))
	fetch := newObjectFetcher(t, n)
	for i := range 60 {
		fetch(i)
	}
	if !diskInState(t, n, "broken") || metric(t, n, `edge_store_disk_errors_total\{[^}]*operation="open"\}`) == 0 {
		t.Error("no metric says that the directory cannot be opened")
	}
	n.awaitOutput(t, "cannot open the directory")
	remount("rw")
	awaitDiskRecovery(t, n, fetch)
}
