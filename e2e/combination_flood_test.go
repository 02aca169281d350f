package e2e

// The round of the combination test about memory: in a flood without long-lived exchanges, each admitted transfer finishes,
// and the other site is served.

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// slowBodyBytes is more than the price of a transfer.
const slowBodyBytes = 600 << 10

// floodVisitor returns the index of a visitor. The first three visitors are the neighbour's.
func floodVisitor(i int) int { return 3 + i%5 }

// runMemoryFlood needs a control group, because these limits have no keys, and follow the node's memory.
func runMemoryFlood(t *testing.T, program string) {
	const seed, limit = 1, 256 << 20 // one node, with 8 MiB of memory for the cache
	t.Run("flood of slow transfers", func(t *testing.T) {
		group := newMemoryCgroup(t, limit)
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		r.nodeSettings[0].add(`server: {limits: {streams: 1000, stall_timeout: 1h}}`)
		overHTTP1, overHTTP2 := newFloodedSite(r, "first", "http/1.1"), newFloodedSite(r, "second", "h2")
		overHTTP2.probe(comboResource{path: "/page", size: 3000})
		uploads := newStalledUploads(overHTTP1)
		neighbour := newNeighbourSite(r)
		r.fixedConfigSites = []*comboSite{overHTTP1, overHTTP2, neighbour.comboSite}
		defer r.report()
		n := r.nodes[0].node
		n.countSocketBuffers(t, group, limit)
		n.startInCgroup(t, group, r.configuration(0, r.fixedConfigSites...))
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		scenarios := neighbour.findScenarios(r.probeScenarios())

		r.floodWithTransfers(scenarios[:2], uploads, func() {
			neighbour.upload()
			neighbour.visit("transfers")
		})
		awaitEmptyLedgers(t, n)
		r.floodWithUnreadHits(scenarios[2], neighbour)
		if closed := metricSum(t, n, "edge_connections_shed_total"); closed > 0 {
			t.Errorf("%v connections were closed for memory, want none", closed)
		}
		r.checkNodes()
	})
}

func newFloodedSite(r *comboRound, name, originProtocol string) *comboSite {
	site := newApplicationSiteOver(r, name, originProtocol)
	site.origin.add(`stall_timeout: 1h`)
	site.probe(comboResource{
		path: "/file", size: slowBodyBytes, header: []string{"Content-Type", "video/mp4", "Cache-Control", "private"}, unstorable: true,
	})
	return site
}

// floodWithTransfers adds downloads that nobody reads and uploads that nobody accepts, until the node refuses one.
// Their bodies are more than the node's memory. After meanwhile, all that were admitted must finish.
func (r *comboRound) floodWithTransfers(files []*comboScenario, uploads *stalledUploads, meanwhile func()) {
	const stepsMax = 200
	readers := []*pausedReaders{newPausedReaders(r, 64<<10), newPausedReaders(r, 64<<10)}
	readers[0].protocol = "h1s"
	defer uploads.resume()
	for _, paused := range readers {
		defer paused.resume()
	}
	for step := 0; r.shareRefusals("memory") == 0; step++ {
		if step == stepsMax {
			r.t.Fatal("no transfer was refused for a share of the memory")
		}
		download := comboProbe{visitorIndex: floodVisitor(step)}.withEdit(func(v *comboVisit) { v.isInFlood = true })
		for _, file := range files {
			file.useHTTPS = true
			for _, paused := range readers {
				paused.startAndAwait(file, download.withQuery(fmt.Sprint(paused.protocol, "=", step)))
			}
		}
		for _, protocol := range []string{"h1", "h2", "h3"} {
			uploads.startAndAwait(r.oracle.visitors[floodVisitor(step)], protocol)
		}
	}
	meanwhile()
}

// isRefusedForMemory reports whether the node has refused a request that may be refused.
func (v *comboVisit) isRefusedForMemory(got *comboResponse) bool {
	return v.isInFlood && got.StatusCode == http.StatusServiceUnavailable && got.Header.Get("Retry-After") != ""
}

// floodWithUnreadHits lets one client take its share of the parked responses.
func (r *comboRound) floodWithUnreadHits(page *comboScenario, neighbour *neighbourSite) {
	page.useHTTPS = true // as the unread responses do
	page.await("no hit", func() bool { return page.send(guestC).isHit() })
	readers := newPausedReaders(r, 1<<10)
	defer readers.resume()
	page.parkResponses(readers)
	neighbour.visit("unread")
	for range 10 { // a connection that holds under 32 KiB is never refused
		readers.startAndAwait(neighbour.page, withLargeHeader(memberA).withQuery("unread"))
	}
}

const stalledUploadPath = "/stalled"

// stalledUploads is a service that reads nothing until resume.
type stalledUploads struct {
	site     *comboSite
	body     []byte
	decided  chan struct{} // signalled when a request has reached the service, or has been refused
	resumed  context.Context
	endPause context.CancelFunc
	clients  sync.WaitGroup
}

// newStalledUploads adds the service to a site, with an origin of its own.
func newStalledUploads(site *comboSite) *stalledUploads {
	t := site.round.t
	u := &stalledUploads{site: site, body: make([]byte, slowBodyBytes), decided: make(chan struct{}, 1)}
	must(rand.NewChaCha8([32]byte{}).Read(u.body))
	u.resumed, u.endPause = context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(u.serve))
	t.Cleanup(server.Close)
	origin := yamlBlock{"dial_timeout": waitTimeout.String()}
	origin.add(`url: %q, stall_timeout: 1h, header_timeout: 1h`, server.URL)
	site.configurePath(false, stalledUploadPath, "origin: "+site.addOrigin("uploads", origin))
	return u
}

func (u *stalledUploads) serve(w http.ResponseWriter, r *http.Request) {
	u.decided <- struct{}{}
	<-u.resumed.Done()
	got, err := io.ReadAll(r.Body)
	fmt.Fprint(w, err == nil && bytes.Equal(got, u.body))
}

// startAndAwait sends an upload on a connection of its own. It must be refused at once, or arrive completely.
func (u *stalledUploads) startAndAwait(visitor *comboVisitor, protocol string) {
	t := u.site.round.t
	client := newClientFrom(t, u.site.round.nodes[0].node, protocol, net.ParseIP(visitor.address))
	client.Timeout = 0
	req := client.request(t, http.MethodPost, stalledUploadPath, bytes.NewReader(u.body)).WithContext(t.Context())
	req.Host = u.site.hostname()
	u.clients.Go(func() {
		switch got, err := client.tryDo(req); {
		case err != nil:
			t.Errorf("an upload over %s was cut: %v", protocol, err)
		case got.StatusCode == http.StatusServiceUnavailable && u.resumed.Err() == nil:
			u.decided <- struct{}{}
		case got.body != "true":
			t.Errorf("an upload over %s got %s and %q, want it to arrive completely", protocol, got.Status, got.body)
		}
	})
	select {
	case <-u.decided:
	case <-time.After(waitTimeout):
		t.Fatalf("an upload over %s was neither admitted nor refused", protocol)
	}
}

// resume lets the service read, and waits for the end of all requests.
func (u *stalledUploads) resume() {
	u.endPause()
	u.clients.Wait()
}

// countSocketBuffers makes socket buffers count against the node's limit, as they do with cgroup v2. With cgroup v1, the
// node gets a mount namespace with the files of version 2, which follow the kernel's counts for the real group.
func (n *node) countSocketBuffers(t *testing.T, group string, limit int) {
	if _, err := os.Stat(filepath.Join(group, "memory.max")); err == nil {
		return
	}
	// The kernel counts only once the group has such a limit.
	err := os.WriteFile(filepath.Join(group, "memory.kmem.tcp.limit_in_bytes"), []byte(fmt.Sprint(8*limit)), 0o644)
	if err != nil || exec.Command("unshare", "-m", "true").Run() != nil {
		t.Skip("SKIPPED: cgroup v1 needs memory.kmem.tcp and a mount namespace")
	}
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "memory.max"), strconv.Itoa(limit))
	writeFile(t, filepath.Join(dir, "cgroup"), "0::/\n")
	anonymous := regexp.MustCompile(`total_rss (\d+)`)
	serveFreshFile(t, filepath.Join(dir, "memory.stat"), func() string {
		stat, _ := os.ReadFile(filepath.Join(group, "memory.stat"))
		sockets, _ := os.ReadFile(filepath.Join(group, "memory.kmem.tcp.usage_in_bytes"))
		return fmt.Sprintf("anon %s\nsock %s", anonymous.FindSubmatch(stat)[1], sockets)
	})
	n.mountBeforeStart(t, dir, `mount --bind "$0" /sys/fs/cgroup && mount --bind "$0/cgroup" /proc/$$/cgroup`)
}

// mountBeforeStart gives the node a mount namespace, in which commands run first. They get path as $0.
func (n *node) mountBeforeStart(t *testing.T, path, commands string) {
	script := filepath.Join(t.TempDir(), "edge")
	noError(t, os.WriteFile(script, fmt.Appendf(nil, `#!/bin/sh
exec unshare -m sh -c '%s && exec "$@"' %q %q "$@"
`, commands, path, n.program), 0o755))
	n.program = script
}

// serveFreshFile creates a file whose text is computed for each reader, as the kernel's is. A copy that is updated
// periodically would still show the buffers of sockets that have just been reset.
func serveFreshFile(t *testing.T, path string, text func() string) {
	noError(t, syscall.Mkfifo(path, 0o644))
	var isStopped atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !isStopped.Load() {
			pipe := must(os.OpenFile(path, os.O_WRONLY, 0)) // waits for a reader
			must(0, syscall.Mkfifo(path+".next", 0o644))
			must(0, os.Rename(path+".next", path))
			_, _ = pipe.WriteString(text()) // the reader may have left
			pipe.Close()
		}
	}()
	t.Cleanup(func() {
		isStopped.Store(true)
		defer must(os.OpenFile(path, os.O_RDWR, 0)).Close() // ends the wait for a reader
		<-done
	})
}
