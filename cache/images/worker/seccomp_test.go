//go:build !race

package worker

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// confinedFlag makes the test program run reportConfinedCalls with the next argument.
const confinedFlag = "--confined"

// reportConfinedCalls confines this process as a worker does, and prints the result of each call. The test, which
// is its parent, stands for the node. The signal 0 tests only the permission.
func reportConfinedCalls(file string) {
	node := os.Getppid()
	if err := forbidSystemCalls(); err != nil {
		fmt.Println("seccomp:", err)
		return
	}
	mapping := func(protection int) error {
		_, err := unix.Mmap(-1, 0, 1, protection, unix.MAP_PRIVATE|unix.MAP_ANON)
		return err
	}
	onNewThreads(func() {
		_, errOpen := unix.Open(file, unix.O_RDONLY, 0)
		_, errSocket := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
		fmt.Println("signal the node:", unix.Kill(node, 0))
		fmt.Println("signal a thread of the node:", unix.Tgkill(node, node, 0))
		fmt.Println("use the limits of the node:", unix.Prlimit(node, unix.RLIMIT_CPU, nil, new(unix.Rlimit)))
		fmt.Println("delete a file:", unix.Unlink(file))
		fmt.Println("empty a file:", unix.Truncate(file, 0))
		fmt.Println("open a file:", errOpen)
		fmt.Println("make a socket:", errSocket)
		fmt.Println("map executable memory:", mapping(unix.PROT_READ|unix.PROT_EXEC))
		fmt.Println("map memory:", mapping(unix.PROT_READ|unix.PROT_WRITE))
		fmt.Println("signal itself:", unix.Tgkill(unix.Getpid(), unix.Gettid(), 0))
	})
}

// onNewThreads occupies more threads than the runtime has, and then calls f on another one.
func onNewThreads(f func()) {
	var locked sync.WaitGroup
	done := make(chan struct{})
	defer close(done)
	for range 16 {
		locked.Add(1)
		go func() {
			runtime.LockOSThread()
			locked.Done()
			<-done
		}()
	}
	locked.Wait()
	f()
}

func TestConfinedWorkerReachesNeitherTheNodeNorFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cache")
	if err := os.WriteFile(file, []byte("stored"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("/proc/self/exe", confinedFlag, file).CombinedOutput()
	want := strings.ReplaceAll(`signal the node: refused
signal a thread of the node: refused
use the limits of the node: refused
delete a file: refused
empty a file: refused
open a file: refused
make a socket: refused
map executable memory: refused
map memory: <nil>
signal itself: <nil>
`, "refused", unix.EPERM.Error())
	if err != nil || string(out) != want {
		t.Errorf("got %v and:\n%s\nwant:\n%s", err, out, want)
	}
	if content, err := os.ReadFile(file); string(content) != "stored" {
		t.Errorf("the file has %q, %v, want it untouched", content, err)
	}
}
