package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"edgecdn/internal/testlevel"
)

// The arm64 binary serves misses and hits, and keeps its disk cache across a restart.
func TestARM64(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "qemu-aarch64")
	t.Parallel()
	dir := t.TempDir()
	program, file := filepath.Join(dir, "edge"), filepath.Join(dir, "edge.yaml")
	compile := exec.Command("go", "build", "-trimpath", "-o", program, "../cmd/edge")
	compile.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH=arm64")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	o, n := startOrigin(t), newNode(t)
	writeFile(t, file, n.expandPlaceholders(`
server: {http: ["{http}"], https: ["{https}"]}
admin: {listen: "{admin}"}
data: "{data}"
store: {memory: {bytes: 16MiB}, disk: [{path: "{data}/cache", bytes: 512MiB}]}
origins: {o: {url: "`+o.url+`"}}
hosts: [{names: ["*"], origin: o}]
`))
	n.program, n.args = "qemu-aarch64", []string{program, "serve", "--config", file}
	sizes := []int{1000, 30_000, 100_000, 3 << 20}
	fetchAll := func(protocol, cacheStatus string) {
		t.Helper()
		c := newClient(t, n, protocol)
		for _, size := range sizes {
			target := scriptedResponseTarget("size", fmt.Sprint(size), "header", "Cache-Control: max-age=600")
			response := c.get(t, target)
			response.want(t, 200, cacheStatus)
			checkPattern(t, target, response, size)
		}
	}

	n.start(t)
	fetchAll("h1", ".*fwd=uri-miss.*")
	fetchAll("h2", ".*fwd=uri-miss.*")
	eventually(t, "all objects are on disk", func() bool { return diskObjects(t, n) >= 2*len(sizes) })
	fetchAll("h1", ".*; hit.*")
	n.signal(t, syscall.SIGINT)
	if code := n.wait(t); code != 0 {
		t.Fatalf("exit code %d, want 0", code)
	}

	o.kill()
	n.start(t)
	for _, protocol := range []string{"h1", "h2"} {
		for range 4 { // later hits are sent inline
			fetchAll(protocol, ".*; hit.*")
		}
	}
}
