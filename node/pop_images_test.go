package node

// pop_images_test.go counts the conversions of images in a PoP of three whole nodes, in simulated time. Only the
// image worker is replaced, because a bubble cannot wait for a process.

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/listen"
	"edgecdn/internal/testseed"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

const popConfig = `
node: %[1]s
data: %[2]s
server: {http: ["%[3]s:80"], access_log: {format: off}}
admin: {listen: "%[3]s:8081"}
store: {memory: {bytes: 32MiB}, disk: [{path: %[2]s/cache, bytes: 64MiB}]}
cluster: {listen: "%[3]s:7946", seeds: [127.0.47.1, 127.0.47.2], secrets: ["a secret for the simulation"], site: fra}
origins: {web: {url: "http://127.0.47.100:9000", health: {type: off}}}
hosts:
  - {names: [shop.test], origin: web, cache: {images: &images {formats: [webp], widths: [320, 640], quality: 80}}}
  - {names: [other.test], origin: web, cache: {images: *images}}
  - {names: [apart.test], origin: web, cache: {images: *images, share: false}}
`

// popConversionTime is that of a phone's photo.
const popConversionTime = 700 * time.Millisecond

// imagePoP is the simulation, and what its workers have done. The sim's mu guards the rest.
type imagePoP struct {
	*sim
	version     int             // of all images at the origin
	conversions map[string]int  // the finished ones, by the copy's text
	isStalled   map[string]bool // by node: its workers get no CPU time
}

// popWorker makes a copy that has the name of its recipe and the first line of its original.
type popWorker struct {
	pop  *imagePoP
	node string
}

func (c popWorker) Convert(ctx context.Context, w io.Writer, source *io.SectionReader, r *route.Recipe) (int64, error) {
	for isStalled := true; isStalled; {
		select {
		case <-time.After(popConversionTime):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
		c.pop.locked(func() { isStalled = c.pop.isStalled[c.node] })
	}
	line, _ := bufio.NewReader(source).ReadString('\n')
	text := r.Name + " of " + strings.TrimSpace(line)
	c.pop.locked(func() { c.pop.conversions[text]++ })
	n, err := io.WriteString(w, text)
	return int64(n), err
}

// ServeHTTP is the origin. All its images have the same size and the same ETag.
func (p *imagePoP) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "image/jpeg")
	w.Header().Set("Cache-Control", "max-age=86400")
	w.Header().Set("Etag", `"same"`)
	if strings.HasPrefix(r.URL.Path, "/vary") {
		w.Header().Set("Vary", "Theme")
	}
	fmt.Fprintf(w, "%-2000s", p.original(r.Host+r.URL.Path, r.Header.Get("Theme"))+"\n")
}

// original returns the first line of an image's current version.
func (p *imagePoP) original(url, theme string) (line string) {
	p.locked(func() { line = fmt.Sprintf("%s v%d%s", url, p.version, theme) })
	return line
}

func TestPoPConvertsEachCopyOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short")
	}
	if !testseed.Replaying() { // in its own process: see runSimCampaign
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", fmt.Sprint("-test.timeout=", simRealTime))
		cmd.Env = append(os.Environ(), "EDGE_SEED=1", "EDGE_SEEDS=", "GOMAXPROCS=1", "GOGC=400")
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s\nRepeat it with: EDGE_SEED=1 go test ./node -run %s", output, t.Name())
		}
		return
	}
	r := rand.New(rand.NewPCG(testseed.For(t), 0))
	synctest.Test(t, func(t *testing.T) {
		p := &imagePoP{sim: newSim(t), conversions: map[string]int{}, isStalled: map[string]bool{}}
		host := p.newHost(100)
		listener, _ := host.Open(listen.TCP("origin", "127.0.47.100:9000"))
		go http.Serve(listener.(*simListener), p)
		for i := range 3 {
			n := &simNode{name: fmt.Sprint("n", i+1), dir: t.TempDir(), ip: p.newHost(i + 1).ip}
			n.yaml = fmt.Sprintf(popConfig, n.name, n.dir, n.ip)
			n.converter = popWorker{p, n.name}
			p.nodes = append(p.nodes, n)
		}
		p.setRunning(p.nodes)
		time.Sleep(truthLag)
		p.visitAllNodesAtOnce()
		p.crawlOneSite()
		p.editAndPurge(r)
		p.killTheOwner()
		p.stallTheOwner()
		p.crawlAtASlowOwner()
		p.setRunning(nil)
		listener.(*simListener).Close()
		host.kill()
		time.Sleep(time.Hour) // a goroutine that outlasts this fails the test
	})
}

// get requests an image at a width. The body must be the current original or its copy. No request waits for a copy.
func (p *imagePoP) get(n *simNode, url string, width int, theme string) (isCopy bool) {
	req, _ := http.NewRequest(http.MethodGet, fmt.Sprintf("http://%s?w=%d", url, width), nil)
	req.Header.Set("Accept", route.PageImageAccept)
	req.Header.Set("Theme", theme)
	began := time.Now()
	resp, c, err := p.send(n, simWebPort, req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer c.Close()
	body, _ := io.ReadAll(resp.Body)
	want, quality := p.original(url, theme), 80
	if strings.Contains(n.yaml, "quality: 50") {
		quality = 50
	}
	isCopy = resp.Header.Get("Content-Type") == "image/webp"
	if isCopy {
		want = fmt.Sprintf("img-webp-%d-q%d of %s", width, quality, want)
	}
	if got := strings.TrimSpace(string(body)); got != want || time.Since(began) >= popConversionTime {
		p.t.Errorf("%s sent %q after %v, want %q at once", n.name, got, time.Since(began), want)
	}
	return isCopy
}

// wantCopy checks that one request is enough for a node to have the copy after some time.
func (p *imagePoP) wantCopy(n *simNode, url string, within time.Duration) {
	p.t.Helper()
	p.get(n, url, 320, "")
	time.Sleep(within)
	if !p.get(n, url, 320, "") {
		p.t.Errorf("%s has no copy of %s after %v", n.name, url, within)
	}
}

// wantConversions checks how often each copy has been converted since the last check.
func (p *imagePoP) wantConversions(copies, timesEach int) {
	p.t.Helper()
	p.locked(func() {
		for text, times := range p.conversions {
			if times != timesEach {
				p.t.Errorf("%q was converted %d times, want %d", text, times, timesEach)
			}
		}
		if len(p.conversions) != copies {
			p.t.Errorf("%d copies were converted, want %d", len(p.conversions), copies)
		}
		clear(p.conversions)
	})
}

// ownedBy returns a new URL of the shop that a node owns.
func (p *imagePoP) ownedBy(owner *simNode) string { return p.urlOwnedBy("shop.test", owner) }

func (p *imagePoP) urlOwnedBy(host string, owner *simNode) string {
	for {
		p.requests++
		r := &message.Request{Scheme: "http", Host: host, Target: fmt.Sprintf("/%d.jpg", p.requests)}
		r.Route, _ = owner.process.routes.match(r.Host, r.Target)
		if owner.process.peers.Owner("fra", r) == owner.name {
			return r.Host + r.Target
		}
	}
}

// visitAllNodesAtOnce makes each node wait for the others, while they wait for it.
func (p *imagePoP) visitAllNodesAtOnce() {
	const photos = 8
	visit := func(host, folder string, themes ...string) (copies int) {
		for i := range photos {
			for _, theme := range themes {
				for _, n := range p.nodes {
					if p.get(n, fmt.Sprintf("%s/%s/%d.jpg", host, folder, i), 320<<(i%2), theme) {
						copies++
					}
				}
			}
		}
		return copies
	}
	for _, c := range []struct {
		host, folder string
		themes       []string
		timesEach    int
	}{
		{"shop.test", "plain", []string{""}, 1},
		{"shop.test", "vary", []string{"a", "b"}, 1},
		{"apart.test", "plain", []string{""}, 3},
	} {
		p.say("%+v", c)
		visit(c.host, c.folder, c.themes...)
		copies := photos * len(c.themes)
		time.Sleep(time.Duration(copies+1) * popConversionTime)
		if got := visit(c.host, c.folder, c.themes...); got != copies*len(p.nodes) {
			p.t.Errorf("%+v: %d copies were sent, want %d from each node", c, got, copies)
		}
		p.wantConversions(copies, c.timesEach)
	}
}

// crawlOneSite gives one owner over a minute of work from two other nodes.
func (p *imagePoP) crawlOneSite() {
	const photos = 50
	for range photos {
		url := p.ownedBy(p.nodes[0])
		p.get(p.nodes[1], url, 320, "")
		p.get(p.nodes[2], url, 640, "")
	}
	for i, n := range p.nodes {
		p.wantCopy(n, fmt.Sprintf("other.test/%d.jpg", i), 6*popConversionTime)
	}
	time.Sleep(2 * photos * popConversionTime)
	p.wantConversions(2*photos+len(p.nodes), 1)
}

// editAndPurge changes the images while they are converted, beside a node with other settings and full disks.
func (p *imagePoP) editAndPurge(r *rand.Rand) {
	odd := p.nodes[2]
	p.restartWith(odd, "quality: 80", "quality: 50")
	copies := 0
	for step := range 200 {
		if step%20 == 0 {
			p.locked(func() { p.version++ })
			status, reply := p.callAdmin(pick(r, p.nodes...), "/v1/purges?wait=all&timeout=10s", map[string]any{"all": true})
			if status != http.StatusOK {
				p.t.Fatalf("a purge got %d %s", status, reply)
			}
		}
		if step == 110 {
			p.ageStores()
		}
		if p.get(pick(r, p.nodes...), fmt.Sprintf("shop.test/vary/%d.jpg", r.IntN(2)), 320, pick(r, "a", "a", "b")) {
			copies++
		}
		time.Sleep(spread(r, 10*time.Millisecond, time.Second))
	}
	if copies < 20 {
		p.t.Errorf("only %d copies were sent between the purges", copies)
	}
	p.restartWith(odd, "quality: 50", "quality: 80")
	p.locked(func() { clear(p.conversions) })
}

func (p *imagePoP) restartWith(n *simNode, old, new string) {
	p.stop(n)
	n.yaml = strings.Replace(n.yaml, old, new, 1)
	p.start(n)
	time.Sleep(truthLag)
}

func (p *imagePoP) killTheOwner() {
	owner, other := p.nodes[0], p.nodes[1]
	url := p.ownedBy(owner)
	p.get(other, url, 320, "")
	time.Sleep(popConversionTime / 2)
	p.crash(owner)
	p.wantCopy(other, url, 2*popConversionTime)
	p.wantConversions(1, 1)
	p.start(owner)
	time.Sleep(truthLag)
}

// stallTheOwner checks that only the first jobs wait for an owner without CPU time, and that it is asked again later.
func (p *imagePoP) stallTheOwner() {
	owner, other := p.nodes[0], p.nodes[1]
	p.locked(func() { p.isStalled[owner.name] = true })
	p.wantCopy(other, p.ownedBy(owner), 30*time.Second+2*popConversionTime)
	p.wantCopy(other, p.ownedBy(owner), 2*popConversionTime)
	p.wantConversions(2, 1)
	p.locked(func() { clear(p.isStalled) })
	time.Sleep(5 * time.Minute)
	p.wantConversions(1, 1) // the job that had begun
	url := p.ownedBy(owner)
	p.wantCopy(other, url, 2*popConversionTime)
	p.wantCopy(owner, url, 2*popConversionTime)
	p.wantConversions(1, 1)
}

// crawlAtASlowOwner checks that one site's jobs, which all wait for a busy owner, delay no other site's jobs.
func (p *imagePoP) crawlAtASlowOwner() {
	const photos = 40
	owner, other := p.nodes[0], p.nodes[1]
	p.locked(func() { p.isStalled[owner.name] = true })
	for range photos {
		p.get(other, p.ownedBy(owner), 320, "")
	}
	for _, n := range p.nodes[1:] {
		p.wantCopy(other, p.urlOwnedBy("other.test", n), 2*popConversionTime)
	}
	p.locked(func() { clear(p.isStalled) })
	time.Sleep((photos + 1) * popConversionTime)
	p.wantConversions(photos+2, 1)
}
