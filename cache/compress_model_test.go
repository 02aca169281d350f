package cache

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/cache/compress"
	"edgecdn/internal/testseed"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// resourceVersion is one version of a resource.
type resourceVersion struct {
	etag             string
	body             []byte
	cacheControl     string
	coding           string // sent regardless of Accept-Encoding
	variesByEncoding bool   // gzip if accepted, with Vary
	noTransform      bool   // no-transform
	replacedAt       time.Time
}

// codingModel simulates an origin whose resources change, and clients with various Accept-Encoding
// headers.
type codingModel struct {
	t           *testing.T
	fixture     *fixture
	rnd         *rand.Rand
	mu          sync.Mutex
	versions    map[string][]*resourceVersion // by path; the last is current
	minVersion  map[string]int                // by path; earlier versions must not be served
	seenETags   map[string][]string           // by path
	lastRequest string
}

// replacedVersionMaxAge is how long a replaced version may be served: 30 s fresh, 20 s stale, and once
// more during revalidation.
const replacedVersionMaxAge = 71 * time.Second

func (m *codingModel) addVersion(path string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.versions[path]
	if n := len(old); n > 0 {
		old[n-1].replacedAt = time.Now()
	}
	e := &resourceVersion{etag: fmt.Sprintf(`"%s.%d"`, path[1:], len(old)), body: compressibleText(1100+m.rnd.IntN(9000), fmt.Sprint(path, len(old))),
		cacheControl: []string{"max-age=30", "no-cache", "max-age=10, stale-while-revalidate=20", "s-maxage=20"}[m.rnd.IntN(4)]}
	switch m.rnd.IntN(6) {
	case 0:
		e.coding = route.Codings[m.rnd.IntN(3)]
	case 1:
		e.variesByEncoding = true
	case 2:
		e.noTransform, e.cacheControl = true, e.cacheControl+", no-transform"
	case 3:
		e.body = randomBytes(1500, m.rnd.Uint64()) // incompressible
	}
	m.versions[path] = append(old, e)
}

func (m *codingModel) respond(r *http.Request) (*http.Response, error) {
	path := r.RequestURI
	m.mu.Lock()
	editions := m.versions[path]
	e := editions[len(editions)-1]
	m.mu.Unlock()
	if r.Method == "POST" {
		return originResponse(204, http.NoBody, 0)(r)
	}
	fields := []string{"Cache-Control", e.cacheControl, "Content-Type", "text/plain", "Accept-Ranges", "bytes"}
	coding, tag := e.coding, e.etag
	if e.variesByEncoding {
		fields = append(fields, "Vary", "Accept-Encoding")
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			coding, tag = "gzip", `"gz-`+tag[1:]
		}
	}
	fields = append(fields, "ETag", tag)
	if matchAny(r.Header.Get("If-None-Match"), tag, false) {
		return originResponse(304, http.NoBody, 0, fields...)(r)
	}
	body := e.body
	if coding != "" {
		body, fields = compressWith(coding, body), append(fields, "Content-Encoding", coding)
	}
	return originResponse(200, bytes.NewReader(body), int64(len(body)), fields...)(r)
}

func (m *codingModel) step() {
	path := fmt.Sprint("/", m.rnd.IntN(3))
	switch m.rnd.IntN(12) {
	case 0:
		m.addVersion(path)
	case 1:
		time.Sleep(time.Duration(m.rnd.IntN(15_000)) * time.Millisecond)
	case 2:
		m.addVersion(path)
		post := m.fixture.request("POST", path)
		post.HasBody = true
		m.fixture.do(context.Background(), post)
		m.minVersion[path] = len(m.versions[path]) - 1
	default:
		m.request(path)
	}
	if m.rnd.IntN(3) > 0 {
		synctest.Wait() // let background work finish
	}
}

func (m *codingModel) request(path string) {
	var fields []message.Field
	if m.rnd.IntN(8) > 0 {
		fields = append(fields, message.Field{message.AcceptEncoding, []string{"br", "gzip", "zstd", "gzip, deflate, br, zstd", "*", "br;q=0, *;q=0.1",
			"identity", "identity;q=0, gzip", "gzip;q=0.5, identity;q=0.9", "gzip;q=0.9, zstd;q=0.4", "", "deflate"}[m.rnd.IntN(12)]})
	}
	if seen := m.seenETags[path]; len(seen) > 0 {
		tag := seen[m.rnd.IntN(len(seen))]
		switch m.rnd.IntN(6) {
		case 0:
			fields = append(fields, message.Field{"if-none-match", tag})
		case 1:
			fields = append(fields, message.Field{"if-range", tag}, message.Field{"range", "bytes=100-299"})
		case 2:
			fields = append(fields, message.Field{"range", "bytes=100-299"})
		}
	}
	method := "GET"
	if m.rnd.IntN(8) == 0 {
		method = "HEAD"
	}
	r := m.fixture.request(method, path, fields...)
	m.lastRequest = fmt.Sprint(method, " ", path, " ", fields)
	w := m.fixture.do(context.Background(), r)
	if tag := w.sentHeader.Get("Etag"); tag != "" {
		m.seenETags[path] = append(m.seenETags[path], tag)
	}
	m.check(r, w)
}

// check compares a response with the version that its ETag identifies.
func (m *codingModel) check(r *message.Request, w *recorder) {
	m.t.Helper()
	fail := func(args ...any) {
		m.t.Helper()
		m.t.Error(append([]any{m.lastRequest, "->", w.status, w.sentHeader, ":"}, args...)...)
	}
	tag := w.sentHeader.Get("Etag")
	opaque, derived := compress.OriginETags(strings.TrimPrefix(tag, "W/")), strings.Contains(tag, "-edge-")
	var e *resourceVersion
	for i, one := range m.versions[r.Target] {
		if one.etag == opaque || one.variesByEncoding && `"gz-`+one.etag[1:] == opaque {
			if e = one; i < m.minVersion[r.Target] {
				fail("an invalidated edition")
			}
		}
	}
	switch {
	case w.aborted || w.status == 416:
		fail("aborted", w.aborted)
		return
	case e == nil:
		fail("an unknown edition")
		return
	case !e.replacedAt.IsZero() && time.Since(e.replacedAt) > replacedVersionMaxAge:
		fail("stale for", time.Since(e.replacedAt))
	}
	coding := w.sentHeader.Get("Content-Encoding")
	own := e.coding
	if e.variesByEncoding && strings.HasPrefix(opaque, `"gz-`) {
		own = "gzip"
	}
	status := w.sentHeader.Get("Cache-Status")
	stored := strings.Contains(status, "hit") || strings.Contains(status, "stored")
	if varies := strings.Contains(w.sentHeader.Get("Vary"), "Accept-Encoding"); !varies && !e.noTransform && stored {
		fail("no Vary")
	}
	switch w.status {
	case 304:
		match, _ := r.Field("if-none-match")
		if !matchAny(match, tag, false) && !matchAny(compress.OriginETags(match), tag, false) {
			fail("not what the client has")
		}
	case 206:
		if coding != own || derived {
			fail("a range of", coding)
		}
		whole := e.body
		if own != "" {
			whole = compressWith(own, e.body)
		}
		if !bytes.Equal(w.body.Bytes(), whole[100:min(300, len(whole))]) {
			fail("other bytes")
		}
	case 200:
		if !stored && coding != own {
			fail("changed in passing")
		}
		if stored {
			m.checkWhole(r, w, e, own, fail)
		}
	default:
		fail("status")
	}
}

func (m *codingModel) checkWhole(r *message.Request, w *recorder, e *resourceVersion, own string, fail func(...any)) {
	coding, derived := w.sentHeader.Get("Content-Encoding"), strings.Contains(w.sentHeader.Get("Etag"), "-edge-")
	weights := compress.ParseWeights(r.Fields)
	for i, name := range route.Codings {
		if name == coding && weights.Accepted()&(1<<i) == 0 && !e.noTransform {
			fail("a coding that the client refuses")
		}
		if name == coding && coding != own && weights.Best(1<<i) != i {
			fail("a coding that the client likes less than none")
		}
	}
	if derived != (coding != own) {
		fail("entity-tag of another body; the origin's coding is", own)
	}
	if e.noTransform && coding != own {
		fail("transformed")
	}
	if r.Method == "GET" {
		if diff := cmp.Diff(string(e.body), decodedBody(w)); diff != "" {
			fail(diff)
		}
	}
}

// For any sequence of requests, changes and delays, each body has an accepted coding and decodes to the
// version that its ETag identifies.
func TestCodingModel(t *testing.T) {
	if testing.Short() {
		t.Skip("many random requests")
	}
	seed := testseed.For(t)
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		encoded := uint64(0)
		for run := range uint64(4) {
			m := &codingModel{t: t, fixture: newFixture(t, route.Host{}, disk), rnd: rand.New(rand.NewPCG(seed, run)),
				versions: map[string][]*resourceVersion{}, minVersion: map[string]int{}, seenETags: map[string][]string{}}
			m.fixture.origin.handlers[""] = m.respond
			for i := range 3 {
				m.addVersion(fmt.Sprint("/", i))
			}
			for range 300 {
				if m.step(); t.Failed() {
					t.Fatal("run", run)
				}
			}
			encoded += m.fixture.cache.stats.Encoded.Load()
		}
		if encoded < 10 {
			t.Error("encoded", encoded)
		}
	})
}
