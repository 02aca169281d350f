package cache

// The model mixes requests, purges, invalidations, 304s, compression, slices, variants, origin failures,
// sweeps, restarts and crashes. After an acknowledged purge, matching responses are not served (hard) or
// not fresh (soft), and no other response is lost.

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// asset is the origin's resource for a host and target.
type asset struct {
	version      int
	groups       []string
	cacheControl string
}

// modelFetch records a request at the origin. The response carries its index in X-Serial or X-Valid.
type modelFetch struct {
	startEvent int
	host       string
	target     string
	groups     []string
}

// ackedPurge is a purge or invalidation that was acknowledged.
type ackedPurge struct {
	purged.Purge
	startEvent, ackEvent int
	order                uint64
}

func (p *ackedPurge) isInvalidation() bool { return p.order == 0 }

func (p *ackedPurge) matches(f *modelFetch, groups []string) bool {
	path, _ := message.SplitTarget(f.target)
	if p.Kind == purged.Everything {
		return true
	}
	if p.Host != f.host {
		return false
	}
	switch p.Kind {
	case purged.URL:
		withoutQuery, _ := message.SplitTarget(p.Name)
		return f.target == p.Name || f.target == withoutQuery && !p.isInvalidation()
	case purged.Prefix:
		return path == p.Name || strings.HasPrefix(path, strings.TrimSuffix(p.Name, "/")+"/")
	case purged.Group:
		return slices.Contains(groups, p.Name)
	}
	return true
}

type purgeModel struct {
	t         *testing.T
	fixture   *fixture
	rng       *rand.Rand // chooses the steps
	mu        sync.Mutex
	originRNG *rand.Rand // chooses the origin's behaviour
	// eventCounter is a logical clock. A fetch's index in fetches is its serial number.
	eventCounter  int
	fetches       []modelFetch
	trace         []string
	assets        map[string]*asset
	originFailing bool
	originSlow    bool
	purges        []ackedPurge
	// expectStored holds the serial numbers of the responses that must still be stored, by host, target
	// and language.
	expectStored     map[string]int
	clients          sync.WaitGroup
	inFlight         int
	answeredAt       map[string]int // the event of the latest response, with the keys of expectStored
	checkedResponses int            // responses that could have violated a purge
	reusedResponses  int
}

var (
	modelHosts   = []string{"a.test", "b.test"}
	modelTargets = []string{"/p/a", "/p/a?x=1", "/p/ab", "/p/a/c", "/v/1", "/v/2", "/big", "/text/1"}
	modelGroups  = []string{"g0", "g1", "g2"}
)

func (m *purgeModel) nextEvent() int {
	m.eventCounter++
	return m.eventCounter
}

func (m *purgeModel) asset(key string) *asset {
	if m.assets[key] == nil {
		m.assets[key] = &asset{}
		m.updateAsset(m.assets[key])
	}
	return m.assets[key]
}

func (m *purgeModel) updateAsset(a *asset) {
	a.version++
	a.cacheControl = []string{"max-age=100000", "max-age=100000, stale-if-error=500", "max-age=20, stale-while-revalidate=60",
		"max-age=20, stale-if-error=600", "no-cache", "max-age=100000, must-revalidate"}[m.originRNG.IntN(6)]
	a.groups = nil
	for _, g := range modelGroups {
		if m.originRNG.IntN(2) == 0 {
			a.groups = append(a.groups, g)
		}
	}
}

// respond handles an origin request. It chooses the response on arrival and sends it after a random
// delay.
func (m *purgeModel) respond(r *http.Request) (*http.Response, error) {
	target := r.RequestURI
	m.mu.Lock()
	begun := m.nextEvent()
	lang := ""
	if strings.HasPrefix(target, "/v/") {
		lang = r.Header.Get("Accept-Language")
	}
	a := *m.asset(r.Host + target)
	fails, wait := m.originFailing && m.originRNG.IntN(2) == 0, time.Duration(m.originRNG.IntN(2000))*time.Millisecond
	if m.originSlow {
		wait *= 20
	}
	serial := len(m.fetches)
	m.trace = append(m.trace, fmt.Sprintf("%d: fetch %d of %s %s%s %v fails=%v in %v", begun, serial, r.Method, r.Host, target, a, fails, wait))
	m.fetches = append(m.fetches, modelFetch{startEvent: begun, host: r.Host, target: target, groups: a.groups})
	m.mu.Unlock()
	time.Sleep(wait)
	h := http.Header{"Cache-Control": {a.cacheControl}, "Accept-Ranges": {"bytes"}, "Date": {message.FormatDate(time.Now())},
		"X-Valid": {strconv.Itoa(serial)}, "Surrogate-Key": {strings.Join(a.groups, " ")}}
	tag := fmt.Sprintf(`"%s-%d-%s"`, r.Host, a.version, lang)
	h.Set("Etag", tag)
	if strings.HasPrefix(target, "/v/") {
		h.Set("Vary", "Accept-Language")
	}
	switch {
	case fails:
		return reply(503, http.Header{}, nil, r), nil
	case message.IsUnsafe(r.Method):
		if m.oneIn(2) {
			h.Set("Cache-Group-Invalidation", `"g0"`)
		}
		return reply(204, h, nil, r), nil
	case matchAny(r.Header.Get("If-None-Match"), tag, false):
		return reply(304, h, nil, r), nil
	}
	// All ranges of a version come from the same body.
	h.Set("Content-Type", "text/plain")
	size := 1500
	if target == "/big" {
		size = sliceBytes + 5000
	}
	if !strings.HasPrefix(target, "/text/") {
		h.Set("Content-Type", "image/png")
	}
	h.Set("X-Serial", strconv.Itoa(serial))
	body := []byte(strings.Repeat(fmt.Sprintf("%s %s\n", target, tag), size/10))[:size]
	if off, n, verdict := parseRange(r.Header.Get("Range"), int64(size)); verdict == rangeOne && slices.Contains([]string{"", tag}, r.Header.Get("If-Range")) {
		h.Set("Content-Range", contentRange(off, n, int64(size)))
		return reply(206, h, body[off:off+n], r), nil
	}
	return reply(200, h, body, r), nil
}

func (m *purgeModel) oneIn(n int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.originRNG.IntN(n) == 0
}

// get sends a GET and checks the response against all earlier acknowledged purges.
func (m *purgeModel) get(host, target, lang string, quiet bool, fields ...message.Field) {
	if lang != "" {
		fields = append(fields, message.Field{"accept-language", lang})
	}
	r := m.fixture.request("GET", target, fields...)
	r.Authority, r.Host = host, host
	m.mu.Lock()
	begun, known := m.nextEvent(), len(m.purges)
	m.mu.Unlock()
	w := m.fixture.do(context.Background(), r)
	m.mu.Lock()
	defer m.mu.Unlock()
	status := w.sentHeader.Get("Cache-Status")
	m.trace = append(m.trace, fmt.Sprintf("%d: at %d get %s%s %v: %s %s", m.nextEvent(), begun, host, target, fields, w.sentHeader.Get("X-Serial"), status))
	key := host + target + lang
	// Of two overlapping fetches, the cache keeps the later one, which may be the other request's.
	overlapped := m.answeredAt[key] > begun
	m.answeredAt[key] = m.eventCounter
	if serial := w.sentHeader.Get("X-Serial"); serial != "" {
		n, _ := strconv.Atoi(serial)
		valid, _ := strconv.Atoi(w.sentHeader.Get("X-Valid"))
		groups := strings.Fields(w.sentHeader.Get("Surrogate-Key"))
		fresh := strings.Contains(status, "; hit;") && !strings.Contains(status, "ttl=-") && !strings.Contains(status, "ttl=0")
		for i := range m.purges[:known] {
			m.check(&m.purges[i], n, valid, groups, fresh, begun, fmt.Sprintf("%s %s%s %v: %s", r.Method, host, target, fields, status))
		}
		if fresh {
			m.reusedResponses++
		}
		if was, ok := m.expectStored[key]; ok && quiet && was != n {
			m.t.Errorf("%s%s: %d was lost, got %d: %s", host, target, was, n, status)
			m.t.Log(strings.Join(m.trace[max(0, len(m.trace)-60):], "\n"))
		}
		delete(m.expectStored, key)
		if quiet && m.inFlight == 0 && !overlapped && strings.Contains(w.sentHeader.Get("Cache-Control"), "100000") && target != "/big" &&
			(strings.Contains(status, "stored") || fresh) {
			m.expectStored[key] = n
		}
	}
}

func (m *purgeModel) check(p *ackedPurge, n, valid int, groups []string, fresh bool, begun int, what string) {
	body, last := &m.fetches[n], &m.fetches[valid]
	if begun < p.ackEvent {
		return
	}
	since := body.startEvent
	if p.Soft {
		since = last.startEvent
	}
	matched := p.matches(body, body.groups) && since < p.startEvent || p.matches(body, groups) && last.startEvent < p.startEvent
	if !matched {
		return
	}
	m.checkedResponses++
	if !p.Soft || fresh {
		m.t.Errorf("%s\nserves %d (fetched at %d, validated at %d), purged by %v from %d to %d", what, n, body.startEvent, last.startEvent, p.Purge, p.startEvent, p.ackEvent)
	}
}

// randomPurge applies and records a random purge.
func (m *purgeModel) randomPurge() {
	host := modelHosts[m.rng.IntN(2)]
	p := purged.Purge{Kind: purged.Kind(1 + m.rng.IntN(5)), Soft: m.rng.IntN(3) == 0, Host: host}
	switch p.Kind {
	case purged.URL:
		p.Name = modelTargets[m.rng.IntN(len(modelTargets))]
	case purged.Prefix:
		p.Name = []string{"/p", "/p/a", "/v/", "/"}[m.rng.IntN(4)]
	case purged.Group:
		p.Name = modelGroups[m.rng.IntN(3)]
	case purged.Everything:
		if m.rng.IntN(4) > 0 {
			return
		}
		p.Host = ""
	}
	m.mu.Lock()
	done := ackedPurge{Purge: p, startEvent: m.nextEvent()}
	m.mu.Unlock()
	done.order = m.fixture.purge(p)
	m.mu.Lock()
	defer m.mu.Unlock()
	done.ackEvent = m.nextEvent()
	m.purges = append(m.purges, done)
	m.trace = append(m.trace, fmt.Sprintf("%d: purge %v at %d swept %d", done.startEvent, p, done.order, m.fixture.cache.purges.SweptOrder()))
	m.expectPurged(&done)
}

// expectPurged removes the responses that p may match from expectStored. After a collision of
// invalidations it removes all.
func (m *purgeModel) expectPurged(p *ackedPurge) {
	if m.fixture.cache.purges.Stats().InvalidShared.Load() > 0 {
		clear(m.expectStored)
	}
	for key, n := range m.expectStored {
		if f := &m.fetches[n]; p.matches(f, f.groups) || p.Kind == purged.Group {
			delete(m.expectStored, key)
		}
	}
}

func (m *purgeModel) post() {
	host, target := modelHosts[m.rng.IntN(2)], modelTargets[m.rng.IntN(len(modelTargets))]
	r := m.fixture.request("POST", target)
	r.Authority, r.Host, r.HasBody = host, host, true
	m.mu.Lock()
	begun := m.nextEvent()
	m.mu.Unlock()
	w := m.fixture.do(context.Background(), r)
	m.mu.Lock()
	defer m.mu.Unlock()
	if w.status != 204 {
		return
	}
	done := []ackedPurge{{Kind: purged.URL, Host: host, Name: target, startEvent: begun, ackEvent: m.nextEvent()}}
	if w.sentHeader.Get("Cache-Group-Invalidation") != "" {
		done = append(done, ackedPurge{Kind: purged.Group, Host: host, Name: "g0", startEvent: begun, ackEvent: m.nextEvent()})
	}
	for i := range done {
		m.purges = append(m.purges, done[i])
		m.trace = append(m.trace, fmt.Sprintf("%d: invalidate %v", begun, done[i].Purge))
		m.expectPurged(&done[i])
	}
}

// restart restarts the cache. Invalidations are not in the purge log, so the model drops them.
func (m *purgeModel) restart(crash bool) {
	m.clients.Wait()
	synctest.Wait()
	if err := m.fixture.restart(crash); err != nil {
		m.t.Fatal(err)
	}
	m.purges = slices.DeleteFunc(m.purges, func(p ackedPurge) bool { return p.isInvalidation() })
	clear(m.expectStored)
}

func (m *purgeModel) step() {
	host, target := modelHosts[m.rng.IntN(2)], modelTargets[m.rng.IntN(len(modelTargets))]
	lang := ""
	if strings.HasPrefix(target, "/v/") {
		lang = []string{"de", "en"}[m.rng.IntN(2)]
	}
	var fields []message.Field
	if m.rng.IntN(2) == 0 {
		fields = append(fields, message.Field{message.AcceptEncoding, "br"})
	}
	if target == "/big" && m.rng.IntN(2) == 0 {
		fields = append(fields, message.Field{"range", []string{"bytes=0-99", fmt.Sprint("bytes=", sliceBytes, "-")}[m.rng.IntN(2)]})
	}
	switch n := m.rng.IntN(40); {
	case n == 0:
		m.restart(m.rng.IntN(2) == 0)
	case n == 1:
		time.Sleep(time.Duration(m.rng.IntN(60)) * time.Second)
	case n == 2:
		m.mu.Lock()
		m.originFailing, m.originSlow = m.rng.IntN(3) == 0, m.rng.IntN(3) == 0
		m.mu.Unlock()
	case n < 5:
		m.mu.Lock()
		m.updateAsset(m.asset(host + target))
		m.mu.Unlock()
	case n < 9:
		m.randomPurge()
	case n < 11:
		m.post()
	case n < 24:
		m.mu.Lock()
		m.inFlight++
		clear(m.expectStored)
		m.mu.Unlock()
		m.clients.Go(func() {
			m.get(host, target, lang, false, fields...)
			m.mu.Lock()
			m.inFlight--
			m.mu.Unlock()
		})
		if m.rng.IntN(2) == 0 {
			synctest.Wait()
		}
	default:
		m.get(host, target, lang, true, fields...)
	}
}

func TestPurgeModel(t *testing.T) {
	runs := uint64(6)
	if testlevel.Full() {
		runs = testlevel.Size[uint64](40, 1000)
	} else if testing.Short() {
		runs = 2
	}
	runPurgeModel(t, runs)
}

// largeDisk reports so many objects that most purges stay unswept on disk, also across restarts.
type largeDisk struct{ Store }

func (d largeDisk) Stats() store.Stats {
	s := d.Store.Stats()
	s.Disk.Directories[0].Objects += 1_000_000
	return s
}

func runPurgeModel(t *testing.T, runs uint64) {
	t.Helper()
	seed := testseed.For(t)
	checked, reused := 0, 0
	// With a rare seed, no response is checked against a purge or none is reused. Such a seed gets more
	// runs.
	for run := uint64(0); run < runs || (checked == 0 || reused == 0) && run < 10*runs && !t.Failed(); run++ {
		synctest.Test(t, func(t *testing.T) {
			m := &purgeModel{t: t, rng: rand.New(rand.NewPCG(seed, run)), originRNG: rand.New(rand.NewPCG(seed, ^run)),
				assets: map[string]*asset{}, expectStored: map[string]int{}, answeredAt: map[string]int{}}
			t.Log("run", run)
			m.fixture = newFixture(t, route.Host{}, run%3 != 1, func(s Store) Store {
				if run%3 == 2 {
					return largeDisk{s}
				}
				return s
			})
			m.fixture.origin.handlers[""] = m.respond
			for range 400 {
				if m.step(); t.Failed() {
					break
				}
			}
			m.clients.Wait()
			checked, reused = checked+m.checkedResponses, reused+m.reusedResponses
		})
	}
	t.Log(checked, "answers that a purge named,", reused, "reused")
	if checked == 0 || reused == 0 {
		t.Error("nothing was reused or purged: the test shows nothing")
	}
}
