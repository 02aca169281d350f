package node

// truth_test.go drives three nodes through outages, recoveries, restarts and uncacheable responses in simulated
// time, and compares every problem, explanation and receipt with what really happened. A node may say that it does
// not know. It must never say something false, and a problem that isTrue does not know counts as false.
// EDGE_SEED and EDGE_SEEDS choose other seeds.

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/admin/view"
	"edgecdn/internal/listen"
	"edgecdn/internal/testseed"
	"edgecdn/purge"
)

const (
	truthSeeds, truthSteps = 2, 30
	// truthLag is how long news may take to reach all nodes.
	truthLag = 15 * time.Second
)

const truthConfig = `
node: %[1]s
data: %[2]s
server: {http: ["%[3]s:80"], access_log: {format: off}}
admin: {listen: "%[3]s:8081"}
store: {memory: {bytes: 32MiB}}
cluster:
  listen: "%[3]s:7946"
  seeds: [127.0.47.1, 127.0.47.2]
  secrets: ["a secret for the simulation"]
  site: %[1]s
origins: {web: {url: "http://127.0.47.100:9000", shield: n1, health: {type: off}}}
hosts: [{names: [www.example.com], origin: web}]
`

// truthPage is a kind of response, and the tokens that truly explain why it is not stored.
type truthPage struct {
	status  int
	header  http.Header
	reasons []string
}

var truthPages = map[string]truthPage{
	"public":  {200, http.Header{"Cache-Control": {"max-age=30"}}, nil},
	"etag":    {200, http.Header{"Etag": {`"v1"`}}, nil},
	"private": {200, http.Header{"Cache-Control": {"private"}}, []string{"private"}},
	"cookie":  {200, http.Header{"Cache-Control": {"max-age=30"}, "Set-Cookie": {"a=1"}}, []string{"set-cookie"}},
	"no-ttl":  {200, nil, []string{"no-freshness"}},
	"missing": {404, nil, []string{"no-freshness"}},
	"broken":  {500, nil, []string{"server-error"}},
	"hanging": {},
}

// truthSpan is a period of trouble. to is zero while it lasts.
type truthSpan struct{ from, to time.Time }

type truthSpans []truthSpan

func (all *truthSpans) set(begins bool) {
	switch {
	case begins && !all.isNow():
		*all = append(*all, truthSpan{from: time.Now()})
	case !begins && all.isNow():
		(*all)[len(*all)-1].to = time.Now()
	}
}

func (all truthSpans) isNow() bool { return len(all) > 0 && all[len(all)-1].to.IsZero() }

// within reports whether there was trouble at t, or at most lag before.
func (all truthSpans) within(t time.Time, lag time.Duration) bool {
	return slices.ContainsFunc(all, func(s truthSpan) bool {
		return !t.Before(s.from) && (s.to.IsZero() || !t.After(s.to.Add(lag)))
	})
}

// truthProblem is a problem's ID on a node.
type truthProblem struct{ node, id string }

// truth is the simulation, and what the test knows about it.
type truth struct {
	*sim
	origin  *simListener
	outages truthSpans
	absent  map[string]*truthSpans // by node
	killed  map[string]*truthSpans // from a kill until the next start
	serial  int

	lastGET     map[string]time.Time          // by path: its end
	errorsAt    map[string][]time.Time        // by node: when it sent a 5xx
	originWorks map[string]time.Time          // by node: when it last got a new response from the origin
	shieldWorks time.Time                     // when the running shield last got one for another node
	cleared     map[string]time.Time          // by node: when it last reported that the origin is not down
	shown       map[truthProblem]view.Problem // in the latest report of each node
	ended       map[truthProblem]time.Time    // its last evidence
	confirmed   map[purge.ID][]purge.Node
	purgedAt    map[purge.ID]*simNode
	wasSlow     bool // a hanging page was requested
	checked     map[string]int
}

func TestDiagnosesAreTrue(t *testing.T) {
	first, count := testseed.Range(t, 1, truthSeeds)
	if testseed.Replaying() {
		synctest.Test(t, func(t *testing.T) { newTruth(t).play(first) })
		return
	}
	if testing.Short() {
		t.Skip("not with -short")
	}
	for seed := first; seed < first+count; seed++ { // each in its own process: see runSimCampaign
		cmd := exec.Command(os.Args[0], "-test.run=^TestDiagnosesAreTrue$", fmt.Sprint("-test.timeout=", simRealTime))
		cmd.Env = append(os.Environ(), fmt.Sprint("EDGE_SEED=", seed), "EDGE_SEEDS=", "GOMAXPROCS=1", "GOGC=400")
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s\nRepeat it with: EDGE_SEED=%d go test ./node -run TestDiagnosesAreTrue", output, seed)
		}
	}
}

func newTruth(t *testing.T) *truth {
	w := &truth{
		sim: newSim(t), absent: map[string]*truthSpans{}, killed: map[string]*truthSpans{},
		lastGET: map[string]time.Time{}, errorsAt: map[string][]time.Time{}, originWorks: map[string]time.Time{},
		cleared: map[string]time.Time{}, confirmed: map[purge.ID][]purge.Node{}, checked: map[string]int{},
		purgedAt: map[purge.ID]*simNode{}, shown: map[truthProblem]view.Problem{}, ended: map[truthProblem]time.Time{},
	}
	listener, _ := w.newHost(100).Open(listen.TCP("origin", "127.0.47.100:9000"))
	w.origin = listener.(*simListener)
	go http.Serve(w.origin, http.HandlerFunc(serveTruthPage))
	for i := range 3 {
		n := &simNode{name: fmt.Sprint("n", i+1), dir: t.TempDir(), ip: w.newHost(i + 1).ip}
		n.yaml = fmt.Sprintf(truthConfig, n.name, n.dir, n.ip)
		w.nodes = append(w.nodes, n)
		w.absent[n.name] = &truthSpans{{time.Now(), time.Now()}}
		w.killed[n.name] = new(truthSpans)
	}
	return w
}

func pageOf(path string) string { return strings.Split(path, "/")[1] }

func serveTruthPage(w http.ResponseWriter, r *http.Request) {
	page := truthPages[pageOf(r.URL.Path)]
	time.Sleep(simLatency)
	if page.status == 0 {
		time.Sleep(8 * time.Second)
		page = truthPages["private"]
	}
	maps.Copy(w.Header(), page.header)
	w.Header().Set("Content-Type", "text/html")
	w.WriteHeader(page.status)
	io.WriteString(w, "content")
}

func (w *truth) play(seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	w.setRunning(w.nodes)
	w.wait(truthLag)
	w.restartShieldAfterOutage()
	w.recoverUnderUnevenTraffic()
	for _, kind := range slices.Sorted(maps.Keys(truthPages)) {
		w.request(pick(r, w.nodes...), "GET", "/"+kind+"/?page")
		w.wait(100 * time.Millisecond)
	}
	for range truthSteps {
		n := pick(r, w.nodes...)
		switch r.IntN(8) {
		case 0:
			w.setOutage(!w.outages.isNow() && r.IntN(2) == 0)
		case 1:
			w.toggle(n, r.IntN(2) == 0)
		case 2:
			w.purge(n)
		case 3:
			w.misses(n)
		default:
			kind := pick(r, slices.Sorted(maps.Keys(truthPages))...)
			for range 1 + r.IntN(2) {
				w.request(n, pick(r, "GET", "GET", "GET", "HEAD"), "/"+kind+"/?page")
			}
		}
		w.wait(pick(r, 100*time.Millisecond, 100*time.Millisecond, 3*time.Second, 12*time.Second, 30*time.Second))
	}
	w.say("checked: %v", w.checked)
	for _, what := range []string{"origin-down", "cause", "not known", "gave up", "receipt", "latency", "ended"} {
		w.expect(w.checked[what] > 0, "no statement of the kind %q was checked", what)
	}
	w.setRunning(nil)
	w.origin.Close()
	w.origin.host.kill()
	time.Sleep(time.Hour) // goroutines end
}

// restartShieldAfterOutage begins every seed, because random steps rarely leave the evidence of a recovery with
// the shield alone.
func (w *truth) restartShieldAfterOutage() {
	shield := w.nodes[0]
	w.purge(w.nodes[1])
	for _, isDown := range []bool{true, false} {
		w.setOutage(isDown)
		for range 2 {
			w.misses(w.nodes[1])
			w.misses(w.nodes[2])
			w.wait(recoveryDelay + time.Second)
		}
	}
	for _, n := range []*simNode{shield, w.nodes[1], w.nodes[1], shield} {
		w.toggle(n, false)
		w.wait(3 * time.Second)
	}
}

// recoverUnderUnevenTraffic repairs the origin after one node has failed. That node then gets only hits, at a rate
// that rises and falls, while the misses go to another node.
func (w *truth) recoverUnderUnevenTraffic() {
	failing, other := w.nodes[1], w.nodes[2]
	w.wait(time.Minute)
	const hit = "/public/?hit"
	w.request(failing, "GET", hit)
	w.setOutage(true)
	for range 5 {
		w.misses(failing)
	}
	w.wait(2 * time.Second)
	w.setOutage(false)
	w.misses(other)
	w.shieldWorks = time.Now()
	for _, hits := range []int{0, 0, 25, 0, 0, 0, 0, 0, 0, 4, 4, 4} {
		for range hits {
			w.request(failing, "GET", hit)
		}
		w.wait(2 * time.Second)
	}
	w.wait(truthLag)
	w.shieldWorks = time.Time{} // later steps may restart the shield, which then forgets its success
}

func (w *truth) expect(holds bool, format string, args ...any) {
	if !holds {
		w.t.Fail()
		w.say("FALSE: "+format, args...)
	}
}

func (w *truth) setOutage(isDown bool) {
	w.say("the origin is down: %v", isDown)
	w.outages.set(isDown)
	w.origin.setRefusing(isDown)
}

// toggle starts a node, or else stops or kills it.
func (w *truth) toggle(n *simNode, kills bool) {
	if n.process == nil {
		w.start(n)
		w.absent[n.name].set(false)
		w.killed[n.name].set(false)
		return
	}
	w.absent[n.name].set(true)
	w.killed[n.name].set(kills)
	if kills {
		w.crash(n)
		return
	}
	w.stop(n)
	<-n.previous.ended
}

func (w *truth) misses(n *simNode) {
	for range 6 {
		w.serial++
		w.request(n, "GET", fmt.Sprint("/public/", w.serial))
	}
}

// request gives up after five seconds, as an impatient client does.
func (w *truth) request(n *simNode, method, path string) {
	if n.process == nil {
		return
	}
	w.wasSlow = w.wasSlow || pageOf(path) == "hanging"
	conn, err := w.visitors.dial(w.t.Context(), 0, n.ip.String()+":80")
	if err != nil {
		w.t.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: www.example.com\r\nConnection: close\r\n\r\n", method, path)
	response, _ := io.ReadAll(conn)
	conn.Close()
	status := strings.TrimPrefix(fmt.Sprintf("%.12s", response), "HTTP/1.1 ")
	w.say("%s %s at %s: %s", method, path, n.name, status)
	if method == "GET" {
		w.lastGET[path] = time.Now()
	}
	if strings.HasPrefix(status, "5") {
		w.errorsAt[n.name] = append(w.errorsAt[n.name], time.Now())
	} else if status == "200" && !strings.Contains(path, "?") {
		w.originWorks[n.name] = time.Now()
	}
}

func (w *truth) purge(n *simNode) {
	if n.process == nil {
		return
	}
	target, _ := purge.URL.Parse("http://www.example.com/unused")
	request := purge.Request{Kind: purge.URL, Targets: []purge.Target{target}}
	if receipt, err := n.process.replicator.Purge(w.t.Context(), request); err == nil {
		w.say("purge %v at %s", receipt.ID, n.name)
		w.purgedAt[receipt.ID] = n
	}
}

// wait lets time pass, and then questions every running node.
func (w *truth) wait(d time.Duration) {
	time.Sleep(d)
	for _, n := range w.nodes {
		if n.process == nil {
			continue
		}
		w.judgeProblems(n)
		w.judgeLatency(n)
		w.judgeReceipts(n)
		for kind := range truthPages {
			w.judgeExplanation(n, "/"+kind+"/?page")
		}
	}
}
