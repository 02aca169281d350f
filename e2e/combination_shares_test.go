package e2e

// Rounds of the combination test in which one site or client takes its whole share of a limit, while another site
// has visitors. See docs/reference/limits.md#who-shares-what. The shares of handlers are in runSpareHandlers.

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// diskBodyBytes is too large for the memory cache, so that such a body needs a write buffer, and its hits a handler.
const diskBodyBytes = 1_100_000

// neighbourSite is the site whose visitors must not notice a flood. All resources but open are protected
// and personal.
type neighbourSite struct {
	*comboSite
	page, photo, file, form, open *comboScenario // set by findScenarios
}

func newNeighbourSite(r *comboRound) *neighbourSite {
	s := newApplicationSite(r, "neighbour")
	s.hostRights = signatureRight
	s.host.add("%s", s.accessCheckSettings("signed"))
	personal := []string{"Vary", "Visitor"}
	s.probe(comboResource{path: "/page", size: 3000, header: personal, reads: readsHeader("Visitor")})
	s.probe(comboResource{path: "/photo", size: 50_000, header: personal, reads: readsHeader("Visitor")})
	s.probe(comboResource{path: "/file", size: diskBodyBytes, header: personal, reads: readsHeader("Visitor")})
	s.probe(comboResource{path: "/form", unstorable: true, reads: readsHeader("Visitor")})
	s.configurePath(false, "/open", `access: {public: true}`)
	s.probe(comboResource{path: "/open", skipsAccessCheck: true})
	return &neighbourSite{comboSite: s}
}

// findScenarios takes the site's scenarios from the end of all, and returns the others.
func (n *neighbourSite) findScenarios(all []*comboScenario) []*comboScenario {
	others := len(all) - len(n.resources)
	n.page = all[others]
	n.photo = all[others+1]
	n.file = all[others+2]
	n.form = all[others+3]
	n.open = all[others+4]
	return all[:others]
}

// visit sends misses, hits, refused requests and forms over each protocol.
func (n *neighbourSite) visit(query string) {
	for _, protocol := range comboProtocols {
		for _, p := range []comboProbe{memberA, memberB, memberA, guestC} {
			n.page.send(p.withProtocol(protocol).withQuery(query))
		}
		n.form.send(memberA.withProtocol(protocol).withMethod(http.MethodPost, "a"))
	}
}

// upload sends a body over each protocol that is larger than any buffer without a grant.
func (n *neighbourSite) upload() {
	body := strings.Repeat("a", 1<<20)
	for _, protocol := range comboProtocols {
		n.form.send(memberA.withProtocol(protocol).withMethod(http.MethodPost, body))
	}
}

// storeFile waits until the large file is a hit over each protocol.
func (n *neighbourSite) storeFile() {
	for _, protocol := range comboProtocols {
		n.file.await("no hit", func() bool { return n.file.send(memberA.withProtocol(protocol)).isHit() })
	}
}

// shareRefusals returns how often the round's only node has refused something for its share of a resource.
func (r *comboRound) shareRefusals(resource string) float64 {
	return metricSum(r.t, r.nodes[0].node, "edge_share_refused_total", fmt.Sprintf("resource=%q", resource))
}

// runDiskShares lets one site fill the buffer of a stalled access log, and then the disk's write buffers.
func runDiskShares(t *testing.T, program string, coverage *counterMap) {
	const seed = 1 // one node, with 8 MiB of memory and a disk
	t.Run("shares of the disk", func(t *testing.T) {
		t.Setenv("GOMAXPROCS", "2") // the log's buffer grows with the cores
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		resumeLog := r.stallAccessLog()
		greedy := newApplicationSite(r, "greedy")
		greedy.origin.add(`stall_timeout: 1h, breaker: {"off": true}`)
		downloads := newPausedDownloads(t)
		greedy.probe(comboResource{path: "/page"})
		greedy.probe(comboResource{path: "/file", size: diskBodyBytes, respond: downloads.respond})
		greedy.probe(comboResource{path: "/aborted", size: diskBodyBytes, respond: downloads.respond, mayAbort: true})
		neighbour := newNeighbourSite(r)
		r.fixedConfigSites = []*comboSite{greedy, neighbour.comboSite}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		scenarios := neighbour.findScenarios(r.probeScenarios())

		scenarios[0].fillAccessLog()
		neighbour.visit("log")
		resumeLog()
		r.awaitLogLines(neighbour.comboSite)
		coverage.get("share of the access log").Add(1)

		defer downloads.resume()
		downloads.fillWriteBuffers(scenarios[1], scenarios[2])
		neighbour.visit("buffers")
		neighbour.storeFile()
		downloads.resume()
		coverage.get("share of write_buffers").Add(1)
		r.checkNodes()
	})
}

// stallAccessLog gives the node a pipe as its access log. After resume, the lines are copied to the usual file.
func (r *comboRound) stallAccessLog() (resume func()) {
	path := filepath.Join(r.t.TempDir(), "pipe")
	noError(r.t, syscall.Mkfifo(path, 0o600))
	r.nodeSettings[0].add(`server: {access_log: {path: %q}}`, path)
	pipe := must(os.OpenFile(path, os.O_RDWR, 0)) // does not wait for a writer
	file := must(os.Create(filepath.Join(r.nodes[0].dataDir, "access.log")))
	var copying sync.WaitGroup
	r.t.Cleanup(func() {
		pipe.Close()
		copying.Wait()
		file.Close()
	})
	return func() { copying.Go(func() { io.Copy(file, pipe) }) }
}

// fillAccessLog sends requests with long lines until the log drops some.
func (s *comboScenario) fillAccessLog() {
	r := s.site.round
	long := guestC.withQuery(strings.Repeat("a", 4000)).with("Referer", "https://a.test/"+strings.Repeat("b", 4000))
	eventually(r.t, "the access log drops lines", func() bool {
		s.send(slices.Repeat([]comboProbe{long}, 50)...)
		return metricSum(r.t, r.nodes[0].node, "edge_access_log_dropped_total") > 0
	})
	// Shorter lines take the room that was too small for a long line.
	s.send(slices.Repeat([]comboProbe{guestC}, 50)...)
}

// awaitLogLines waits until the access log has a line for each request to a site.
func (r *comboRound) awaitLogLines(site *comboSite) {
	var ids []string
	r.oracle.mu.Lock()
	for id, v := range r.oracle.visits {
		if v.site == site {
			ids = append(ids, strconv.Quote(id))
		}
	}
	r.oracle.mu.Unlock()
	eventually(r.t, fmt.Sprintf("the access log has all %d lines of %s", len(ids), site.name), func() bool {
		text := readText(r.t, filepath.Join(r.nodes[0].dataDir, "access.log"))
		return !slices.ContainsFunc(ids, func(id string) bool { return !strings.Contains(text, id) })
	})
}

// pausedDownloads are requests whose origin pauses after the start of the body.
type pausedDownloads struct {
	started  int64
	paused   atomic.Int64 // responses that the origin has begun
	resumed  context.Context
	endPause context.CancelFunc
	visits   sync.WaitGroup
}

func newPausedDownloads(t *testing.T) *pausedDownloads {
	p := new(pausedDownloads)
	p.resumed, p.endPause = context.WithCancel(t.Context())
	return p
}

// respond sends the rest of the document after resume. resume aborts the response instead if the resource permits that.
func (p *pausedDownloads) respond(w http.ResponseWriter, _ *http.Request, doc *comboDocument) {
	const startBytes = 4 << 10
	w.Header().Set("Content-Length", strconv.Itoa(len(doc.body)))
	sendPart(w, doc.body[:startBytes])
	p.paused.Add(1)
	<-p.resumed.Done()
	if doc.resource.mayAbort {
		panic(http.ErrAbortHandler)
	}
	io.WriteString(w, doc.body[startBytes:])
}

// start requests new URLs, and waits until the origin has begun their responses.
func (p *pausedDownloads) start(s *comboScenario, count int) {
	for i := range count {
		p.started++
		v := s.newProbe(comboProbe{visitorIndex: i % 8}.withQuery(fmt.Sprint("file=", p.started)))
		p.visits.Go(func() { v.run() })
	}
	eventually(s.site.round.t, "the origin has begun all responses", func() bool { return p.paused.Load() >= p.started })
}

// fillWriteBuffers starts downloads until one gets no write buffer. Only the first and the last few will be completed,
// because the share has hundreds of buffers.
func (p *pausedDownloads) fillWriteBuffers(completed, aborted *comboScenario) {
	const batch, downloadsMax = 32, 640
	r := completed.site.round
	aborted.useHTTPS = false // saves a handshake for each download
	p.start(completed, 2)
	for p.started < downloadsMax && r.shareRefusals("write_buffers") == 0 {
		p.start(aborted, batch)
	}
	eventually(r.t, "a download is refused for its share", func() bool { return r.shareRefusals("write_buffers") > 0 })
	p.start(completed, 2)
}

// resume lets the origin end all responses, and waits until the oracle has seen them.
func (p *pausedDownloads) resume() {
	p.endPause()
	p.visits.Wait()
}

// withLargeHeader adds 28 kB, which a parked response keeps. HPACK sends each repetition as one byte.
func withLargeHeader(p comboProbe) comboProbe {
	return p.with("Filler", slices.Repeat([]string{strings.Repeat("a", 2800)}, 10)...)
}

// parkResponses requests hits without reading them, until their client is refused for its share. Go's client repeats
// the refused requests, so all must succeed in the end.
func (s *comboScenario) parkResponses(readers *pausedReaders) {
	const batch, responsesMax = 50, 3000 // the share is at most a quarter of the node's memory
	r := s.site.round
	greedy := withLargeHeader(visitorWithoutLogin)
	isRefused := func() bool { return r.shareRefusals("unread_responses") > 0 }
	readers.startAndAwait(s, greedy) // opens the connection
	for started := int64(1 + batch); !isRefused(); started += batch {
		if started > responsesMax {
			r.t.Fatalf("none of %d unread responses was refused for its share", responsesMax)
		}
		for range batch {
			readers.start(s, greedy)
		}
		eventually(r.t, "the responses have begun, or one is refused", func() bool {
			return readers.begun.Load() == started || isRefused()
		})
	}
}

// pausedReaders are clients that read no body until resume. By default they use HTTP/2, with a small window.
type pausedReaders struct {
	round       *comboRound
	protocol    string
	windowBytes int
	transports  map[*comboVisitor]http.RoundTripper
	begun       atomic.Int64 // responses whose header has arrived
	resumed     context.Context
	endPause    context.CancelFunc
	visits      sync.WaitGroup
}

func newPausedReaders(r *comboRound, windowBytes int) *pausedReaders {
	p := &pausedReaders{round: r, protocol: "h2", windowBytes: windowBytes, transports: map[*comboVisitor]http.RoundTripper{}}
	p.resumed, p.endPause = context.WithCancel(r.t.Context())
	return p
}

// pausedTransport calls pause between a response's header and its body.
type pausedTransport struct {
	http.RoundTripper
	pause func()
}

func (t pausedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	t.pause()
	return resp, err
}

// start sends a probe, and returns a channel that is closed once its response has begun.
func (p *pausedReaders) start(s *comboScenario, probe comboProbe) <-chan struct{} {
	v := s.newProbe(probe.withProtocol(p.protocol))
	if p.transports[v.visitor] == nil {
		c := newClientFrom(p.round.t, p.round.nodes[0].node, p.protocol, net.ParseIP(v.visitor.address))
		c.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: p.windowBytes}
		p.transports[v.visitor] = c.Transport
	}
	begun := make(chan struct{})
	v.client = new(*v.client)
	v.client.Client = new(*v.client.Client)
	v.client.Timeout *= 10 // it includes the pause
	v.client.Transport = pausedTransport{p.transports[v.visitor], func() {
		p.begun.Add(1)
		close(begun)
		<-p.resumed.Done()
	}}
	p.visits.Go(func() { v.run() })
	return begun
}

// startAndAwait is like start, but waits until the response has begun, or the request has failed.
func (p *pausedReaders) startAndAwait(s *comboScenario, probe comboProbe) {
	select {
	case <-p.start(s, probe):
	case <-time.After(waitTimeout):
		p.round.t.Fatalf("no response of %s has begun within %v", s.site.name, waitTimeout)
	}
}

// resume reads all responses, and passes them to the oracle.
func (p *pausedReaders) resume() {
	p.endPause()
	p.visits.Wait()
}
