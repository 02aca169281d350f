package cache

// For any requests and responses: private responses stay private, stale use obeys the directives, every
// byte belongs to the stated representation, and followers get what the origin would have sent them.

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"mime"
	"mime/multipart"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

const (
	propertyRuns     = 3 // per kind of store
	propertyRunsFull = 20
	propertySteps    = 120
)

func TestRandomRequestsNeverLeakOrMixResponses(t *testing.T) {
	seed := testseed.For(t)
	runs := uint64(propertyRuns)
	if testlevel.Full() {
		runs = propertyRunsFull
	} else if testing.Short() {
		runs = 1
	}
	var stored, freshened, collapsed uint64
	for _, tiers := range []string{"memory", "tiered"} {
		for run := range runs {
			t.Run(fmt.Sprint(tiers, run), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newFixture(t, route.Host{}, tiers == "tiered")
					o := &randomOrigin{seed: seed + run, attemptsByRequest: map[int]int{}}
					for i := range propertyTargets {
						b.origin.handlers[fmt.Sprint("/", i)] = o.respond
					}
					runProperty(t, b, o, rand.New(rand.NewPCG(seed, run)))
					stats := &b.cache.stats
					stored, freshened, collapsed = stored+stats.Stored.Load(), freshened+stats.Freshened.Load(), collapsed+stats.Collapsed.Load()
				})
			})
		}
	}
	// Summed over all runs, since a rare run has no 304.
	if !t.Failed() && (stored == 0 || freshened == 0 || collapsed == 0) {
		t.Errorf("%d were stored, %d freshened and %d collapsed: the test shows nothing", stored, freshened, collapsed)
	}
}

// clientRequest is a client's request and its result.
type clientRequest struct {
	*message.Request
	id, target int
	lang       string
	startEvent int
	start      time.Time
	versions   [2]int // the target's version before and after the request
	w          *recorder
}

func runProperty(t *testing.T, b *fixture, o *randomOrigin, rng *rand.Rand) {
	id := 0
	for range propertySteps {
		switch rng.IntN(10) {
		case 0:
			time.Sleep(time.Duration(rng.IntN(90)) * time.Second)
		case 1:
			o.mu.Lock()
			o.versions[rng.IntN(propertyTargets)]++
			o.mu.Unlock()
		case 2:
			o.mu.Lock()
			o.failing = rng.IntN(3) == 0
			o.mu.Unlock()
		default:
			batch := make([]*clientRequest, 1+rng.IntN(6)*rng.IntN(3))
			target := rng.IntN(propertyTargets)
			for i := range batch {
				if rng.IntN(8) == 0 {
					target = rng.IntN(propertyTargets)
				}
				id++
				batch[i] = newRandomRequest(b, rng, id, target)
			}
			sendAll(b, o, batch)
			for _, a := range batch {
				a.check(t, o)
			}
		}
		if t.Failed() {
			return
		}
	}
}

func newRandomRequest(b *fixture, rng *rand.Rand, id, target int) *clientRequest {
	method := []string{"GET", "GET", "GET", "GET", "GET", "GET", "HEAD", "POST"}[rng.IntN(8)]
	a := &clientRequest{id: id, target: target}
	fields := []message.Field{{"test-request", fmt.Sprint(id)}}
	if a.lang = []string{"", "de", "en"}[rng.IntN(3)]; a.lang != "" {
		fields = append(fields, message.Field{"accept-language", a.lang})
	}
	if rng.IntN(4) == 0 {
		fields = append(fields, message.Field{"authorization", fmt.Sprint("Bearer ", id)})
	}
	tag, _ := representation(target, a.lang, rng.IntN(6))
	switch rng.IntN(9) {
	case 0:
		fields = append(fields, message.Field{"if-none-match", tag})
	case 1:
		fields = append(fields, message.Field{"if-match", tag})
	case 2:
		fields = append(fields, message.Field{"cache-control", "no-store"})
	case 3, 4:
		off := rng.Int64N(targetSize(target))
		fields = append(fields, message.Field{"range", fmt.Sprintf("bytes=%d-%d", off, off+rng.Int64N(targetSize(target)))})
		if rng.IntN(2) == 0 {
			fields = append(fields, message.Field{"if-range", tag})
		}
	case 5:
		fields = append(fields, message.Field{"range", "bytes=0-9, 20-29, -5"})
	}
	a.Request = b.request(method, fmt.Sprint("/", target), fields...)
	a.HasBody = method == "POST"
	return a
}

// sendAll sends requests concurrently.
func sendAll(b *fixture, o *randomOrigin, batch []*clientRequest) {
	var wg sync.WaitGroup
	for _, a := range batch {
		wg.Go(func() {
			a.startEvent, a.start = o.nextEvent(), time.Now()
			o.mu.Lock()
			a.versions[0] = o.versions[a.target]
			o.mu.Unlock()
			a.w = b.do(context.Background(), a.Request)
			event := o.nextEvent()
			o.mu.Lock()
			defer o.mu.Unlock()
			a.versions[1] = o.versions[a.target]
			for i := range o.unsafeChanges {
				if o.unsafeChanges[i].request == a.id {
					o.unsafeChanges[i].doneEvent = event
				}
			}
		})
	}
	wg.Wait()
}

func (a *clientRequest) check(t *testing.T, o *randomOrigin) {
	t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	serial := a.w.sentHeader.Get("X-Serial")
	if serial == "" {
		if a.w.status < 400 && a.w.status != 204 && !a.w.aborted {
			t.Errorf("%s: %d without a serial: %v", a, a.w.status, a.w.sentHeader)
		}
		return
	}
	n, _ := strconv.Atoi(serial)
	from := &o.responses[n]
	if from.requestID != a.id {
		a.checkReuse(t, from, o)
	}
	a.checkBytes(t, from)
}

// checkReuse checks a response that was fetched for another request.
func (a *clientRequest) checkReuse(t *testing.T, from *sentResponse, o *randomOrigin) {
	t.Helper()
	_, authorized := a.Field("authorization")
	staleFor := a.w.headerTime.Sub(from.sentAt.Add(from.lifetime))
	status := a.w.sentHeader.Get("Cache-Status")
	switch {
	case message.IsUnsafe(a.Method):
		t.Errorf("%s was answered from what is stored", a)
	case !from.shareable:
		t.Errorf("%s got what was for request %d alone: %+v", a, from.requestID, from.cachingRule)
	case authorized && !from.allowsAuthorization:
		t.Errorf("%s, with Authorization, got what is not shared with such: %+v", a, from.cachingRule)
	case from.noCache:
		t.Errorf("%s got, not validated, an answer with no-cache (to request %d): %s", a, from.requestID, status)
	case staleFor < 0:
	case from.neverStale, staleFor > max(from.staleWhileRevalidate, from.staleIfError):
		t.Errorf("%s got what has been stale for %v: %+v, %s", a, staleFor, from.cachingRule, status)
	case staleFor > from.staleWhileRevalidate && (!strings.Contains(status, "stale-if-error") || o.lastFailure[a.target].Before(a.start)):
		t.Errorf("%s got what has been stale for %v without an error: %+v, %s", a, staleFor, from.cachingRule, status)
	}
	for _, c := range o.unsafeChanges {
		if c.target == a.target && c.request != from.requestID && c.doneEvent > 0 && c.doneEvent < a.startEvent && from.startEvent < c.appliedEvent {
			t.Errorf("%s got what was asked for before unsafe request %d: %s", a, c.request, status)
		}
	}
}

// checkBytes compares the received body with the representation that its ETag identifies.
func (a *clientRequest) checkBytes(t *testing.T, from *sentResponse) {
	t.Helper()
	tag := a.w.sentHeader.Get("Etag")
	var version int
	wantTag, body := "", []byte(nil)
	if i := strings.LastIndexByte(tag, '-'); i > 0 {
		version, _ = strconv.Atoi(strings.Trim(tag[i+1:], `"`))
		wantTag, body = representation(a.target, a.lang, version)
	}
	status := a.w.sentHeader.Get("Cache-Status")
	switch {
	case a.w.status == 416:
		return
	case tag != wantTag:
		t.Errorf("%s in %q got %s", a, a.lang, tag)
		return
	case version != from.version, from.startEvent > a.startEvent && (version < a.versions[0] || version > a.versions[1]):
		t.Errorf("%s got version %d, where the origin had %d, and %v meanwhile: %s", a, version, from.version, a.versions, status)
	}
	got := a.w.body.Bytes()
	if a.Method == http.MethodHead || a.w.status == 304 {
		if len(got) > 0 {
			t.Errorf("%s got a body with %d", a, a.w.status)
		}
		return
	}
	for _, part := range a.parts(t, body) {
		if len(part.got) > len(part.want) || !bytes.Equal(part.got, part.want[:len(part.got)]) || !a.w.aborted && len(part.got) != len(part.want) {
			t.Errorf("%s got %d bytes of %s with %d that are not its own (want %d, aborted %v, %s)",
				a, len(part.got), tag, a.w.status, len(part.want), a.w.aborted, status)
		}
	}
}

type bodyPart struct{ got, want []byte }

// parts pairs each received part of the body with the expected bytes.
func (a *clientRequest) parts(t *testing.T, body []byte) []bodyPart {
	t.Helper()
	got := a.w.body.Bytes()
	if a.w.status != 206 {
		return []bodyPart{{got, body}}
	}
	mediaType, params, _ := mime.ParseMediaType(a.w.sentHeader.Get("Content-Type"))
	if mediaType != "multipart/byteranges" {
		return []bodyPart{{got, rangeBytes(t, a.w.sentHeader.Get("Content-Range"), body)}}
	}
	if a.w.aborted {
		return nil
	}
	var all []bodyPart
	for in := multipart.NewReader(bytes.NewReader(got), params["boundary"]); ; {
		p, err := in.NextPart()
		if err != nil {
			return all
		}
		var b bytes.Buffer
		if _, err := b.ReadFrom(p); err != nil {
			t.Error(err)
		}
		all = append(all, bodyPart{b.Bytes(), rangeBytes(t, p.Header.Get("Content-Range"), body)})
	}
}

func rangeBytes(t *testing.T, value string, body []byte) []byte {
	t.Helper()
	at, size, ok := policy.ParseContentRange(value)
	if !ok || size != int64(len(body)) {
		t.Errorf("Content-Range %q of %d bytes", value, len(body))
		return nil
	}
	return body[at.Offset : at.Offset+at.Length]
}

func (a *clientRequest) String() string {
	return fmt.Sprintf("request %d (%s %s %v)", a.id, a.Method, a.Target, a.Fields)
}
