package e2e

// A round of the combination test in which one site's HTTP/1.1 transfers fill the kernel's socket buffers.

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// runSocketShares lets a site's downloads and then its uploads outgrow its share of the memory. Last, closed connections
// and then a layer 4 stream take their shares.
func runSocketShares(t *testing.T, program string) {
	const seed, limit = 1, 256 << 20 // one node, with 8 MiB of memory for the cache
	t.Run("shares of socket buffers", func(t *testing.T) {
		pages, _ := strconv.Atoi(strings.Fields(readText(t, "/proc/sys/net/ipv4/tcp_mem"))[1])
		if pages*os.Getpagesize() < 2*limit {
			t.Skip("SKIPPED: net.ipv4.tcp_mem keeps socket buffers from filling a node")
		}
		group := newMemoryCgroup(t, limit)
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		r.nodeSettings[0].add(`server: {limits: {stall_timeout: 1h}}`)
		downloads := newPausedDownloads(t)
		growing := newApplicationSiteOver(r, "growing", "http/1.1")
		growing.origin.add(`stall_timeout: 1h`)
		growing.probe(comboResource{
			path: "/file", size: diskBodyBytes, header: []string{"Content-Type", "video/mp4", "Cache-Control", "private"},
			unstorable: true, respond: downloads.respond, mayAbort: true,
		})
		growing.probe(comboResource{path: "/clip", size: growingBodyBytes, header: []string{"Content-Type", "video/mp4"}})
		growing.probe(comboResource{path: "/frame", size: closedBodyBytes, header: []string{"Content-Type", "video/mp4"}})
		stream := r.addEndlessStream()
		uploads := newStalledUploads(growing, plainUploads)
		neighbour := newNeighbourSite(r)
		r.fixedConfigSites = []*comboSite{growing, neighbour.comboSite}
		defer r.report()
		r.nodes[0].countSocketBuffers(t, group, limit)
		r.nodes[0].startInCgroup(t, group, r.configuration(0, r.fixedConfigSites...))
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		scenarios := neighbour.findScenarios(r.probeScenarios())
		visitNeighbour := func() {
			neighbour.upload()
			neighbour.visit("sockets")
		}

		readers := newPausedReaders(r, 0)
		readers.protocol = "h1s"
		defer readers.resume()
		defer downloads.resume()
		scenarios[0].outgrowShare(downloads, readers)
		visitNeighbour()
		downloads.resume()
		readers.resume()
		awaitEmptyLedgers(t, r.nodes[0].node)

		uploads.outgrowShare(visitNeighbour)
		awaitEmptyLedgers(t, r.nodes[0].node)

		r.closeUnread(scenarios[1], scenarios[2], visitNeighbour)
		t.Run("sessions", func(t *testing.T) {
			for range 100 { // their buffers would need more memory than the node has
				_ = stallSession(t, stream) // the stream may be beyond its share
			}
			visitNeighbour()
		})
		r.wantNoShedding()
		r.checkNodes()
	})
}

// closedBodyBytes fits even into a send buffer that is kept small, so the node closes the connection before the body is read.
const closedBodyBytes = 60 << 10

// closeUnread requests a large hit with Connection: close, more often than the node's memory holds, and calls meanwhile.
// A client that has requested the small hit before then reads late, and must get the whole body.
func (r *comboRound) closeUnread(large, small *comboScenario, meanwhile func()) {
	n, host := r.nodes[0].node, large.site.hostname()
	for _, s := range []*comboScenario{large, small} {
		s.await("no hit", func() bool { return s.send(guestC.withProtocol("h1")).isHit() })
	}
	r.t.Run("closed connections", func(t *testing.T) {
		late := must(dialForTest(t, n.http))
		fmt.Fprintf(late, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", small.url, host)
		awaitMetric(t, n, 1, "edge_sockets_closing")
		for range 500 {
			_ = requestAndIdle(t, n.http, host, large.url, "Connection: close\r\n") // the site may be beyond its share
		}
		meanwhile()
		resp := must(http.ReadResponse(bufio.NewReader(late), nil))
		if got, err := io.Copy(io.Discard, resp.Body); got < closedBodyBytes || err != nil {
			t.Errorf("a late reader got %d bytes and %v, want the whole body", got, err)
		}
	})
	awaitMetric(r.t, n, 0, "edge_sockets_closing")
}

func (r *comboRound) wantNoShedding() {
	if closed := metricSum(r.t, r.nodes[0].node, "edge_connections_shed_total"); closed > 0 {
		r.t.Errorf("%v connections were closed at random, want none", closed)
	}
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
