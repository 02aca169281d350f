package cache

// The property test's origin sends random responses and records them. It runs in a synctest bubble only.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"edgecdn/request/message"
)

const propertyTargets = 6

// cachingRule describes a response's caching headers and their meaning.
type cachingRule struct {
	cacheControl                       string
	setCookie                          bool
	unstorable                         bool
	noCache                            bool
	neverStale                         bool
	allowsAuthorization                bool // may be reused for requests with Authorization
	lifetime                           time.Duration
	staleWhileRevalidate, staleIfError time.Duration
}

var cachingRules = []cachingRule{
	{cacheControl: "max-age=60", lifetime: time.Minute},
	{cacheControl: "max-age=5", lifetime: 5 * time.Second},
	{cacheControl: "max-age=60, must-revalidate", lifetime: time.Minute, neverStale: true, allowsAuthorization: true},
	{cacheControl: "max-age=9, proxy-revalidate, stale-while-revalidate=99, stale-if-error=99", lifetime: 9 * time.Second, neverStale: true},
	{cacheControl: "public, max-age=30, stale-while-revalidate=30", lifetime: 30 * time.Second, staleWhileRevalidate: 30 * time.Second, allowsAuthorization: true},
	{cacheControl: "max-age=20, stale-if-error=100, stale-while-revalidate=5", lifetime: 20 * time.Second, staleIfError: 100 * time.Second, staleWhileRevalidate: 5 * time.Second},
	{cacheControl: "s-maxage=40, max-age=1", lifetime: 40 * time.Second, allowsAuthorization: true},
	{cacheControl: "no-cache, max-age=60", noCache: true},
	{cacheControl: "max-age=0", lifetime: 0},
	{cacheControl: "private, max-age=60", unstorable: true},
	{cacheControl: `private="x-owner", s-maxage=60`, unstorable: true},
	{cacheControl: "no-store, max-age=60", unstorable: true},
	{cacheControl: "public, max-age=60", setCookie: true, unstorable: true},
}

// sentResponse is an origin response.
type sentResponse struct {
	cachingRule
	requestID  int // ID of the client request
	startEvent int // event number of the request
	sentAt     time.Time
	shareable  bool // may be sent to others
	version    int  // version of the target
}

// unsafeChange records an unsafe request that the origin applied.
type unsafeChange struct{ request, target, appliedEvent, doneEvent int }

type randomOrigin struct {
	mu                sync.Mutex
	seed              uint64
	versions          [propertyTargets]int
	unsafeChanges     []unsafeChange
	failing           bool
	eventCounter      int
	responses         []sentResponse
	attemptsByRequest map[int]int // number of origin requests, by client request ID
	lastFailure       [propertyTargets]time.Time
}

// nextEvent returns the next event number.
func (o *randomOrigin) nextEvent() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.eventCounter++
	return o.eventCounter
}

// variesByLanguage reports whether a target has a representation for each language.
func variesByLanguage(target int) bool { return target%2 == 1 }

func targetSize(target int) int64 {
	if target == 4 { // large enough to be sliced
		return 1<<20 + 12345
	}
	return int64(200 + 777*target)
}

// representation returns the ETag and body of a target.
func representation(target int, lang string, version int) (string, []byte) {
	if !variesByLanguage(target) {
		lang = ""
	}
	name := fmt.Sprintf("%d-%s-%d", target, lang, version)
	return `"` + name + `"`, uniqueBody(name, targetSize(target))
}

// uniqueBody returns a body that is unique to name, so that tests detect mixed bodies.
//
//go:norace
func uniqueBody(name string, size int64) []byte {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	body := make([]byte, size+8)
	for i, x := int64(0), h.Sum64()|1; i < size; i += 8 { // xorshift
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		binary.LittleEndian.PutUint64(body[i:], x)
	}
	body = body[:size:size]
	copy(body, name+"\n")
	return body
}

// respond handles an origin request.
func (o *randomOrigin) respond(r *http.Request) (*http.Response, error) {
	path, _ := message.SplitTarget(r.RequestURI)
	target, _ := strconv.Atoi(strings.TrimPrefix(path, "/"))
	request, _ := strconv.Atoi(r.Header.Get("Test-Request"))
	o.mu.Lock()
	o.attemptsByRequest[request]++
	rng := rand.New(rand.NewPCG(o.seed, uint64(request)<<8|uint64(o.attemptsByRequest[request])))
	o.eventCounter++
	begun, failing := o.eventCounter, o.failing
	o.mu.Unlock()
	time.Sleep(time.Duration(rng.IntN(3000)) * time.Millisecond)
	if failing && rng.IntN(2) == 0 {
		o.mu.Lock()
		o.lastFailure[target] = time.Now()
		o.mu.Unlock()
		if rng.IntN(2) == 0 {
			return nil, errors.New("down")
		}
		return reply(503, http.Header{}, nil, r), nil
	}
	h := o.chooseCachingHeaders(rng, r, request, begun)
	o.mu.Lock()
	defer o.mu.Unlock()
	if message.IsUnsafe(r.Method) {
		if rng.IntN(4) == 0 {
			return reply(500, http.Header{}, nil, r), nil
		}
		o.versions[target]++
		o.eventCounter++
		o.unsafeChanges = append(o.unsafeChanges, unsafeChange{request: request, target: target, appliedEvent: o.eventCounter})
		if rng.IntN(2) == 0 {
			return reply(204, http.Header{}, nil, r), nil
		}
		h.Set("Content-Location", path)
	}
	serial, _ := strconv.Atoi(h.Get("X-Serial"))
	o.responses[serial].version = o.versions[target]
	tag, body := representation(target, r.Header.Get("Accept-Language"), o.versions[target])
	h.Set("Etag", tag)
	h.Set("Accept-Ranges", "bytes")
	if variesByLanguage(target) {
		h.Set("Vary", "Accept-Language")
	}
	switch {
	case message.IsUnsafe(r.Method):
	case r.Header.Get("If-Match") != "" && !matchAny(r.Header.Get("If-Match"), tag, true):
		return reply(412, http.Header{}, nil, r), nil
	case matchAny(r.Header.Get("If-None-Match"), tag, false):
		return reply(304, h, nil, r), nil
	case r.Header.Get("Range") != "" && slices.Contains([]string{"", tag}, r.Header.Get("If-Range")):
		if off, n, verdict := parseRange(r.Header.Get("Range"), int64(len(body))); verdict == rangeOne {
			h.Set("Content-Range", contentRange(off, n, int64(len(body))))
			return o.withSlowBody(rng, reply(206, h, body[off:off+n], r)), nil
		}
	}
	return o.withSlowBody(rng, reply(200, h, body, r)), nil
}

// chooseCachingHeaders chooses and records a response's caching headers.
func (o *randomOrigin) chooseCachingHeaders(rng *rand.Rand, r *http.Request, request, begun int) http.Header {
	given := cachingRules[rng.IntN(len(cachingRules))]
	o.mu.Lock()
	defer o.mu.Unlock()
	serial := len(o.responses)
	if r.Method == http.MethodHead {
		begun = o.eventCounter // a HEAD confirms the stored response, however old
	}
	shared := !given.unstorable && (given.allowsAuthorization || r.Header.Get("Authorization") == "") &&
		!strings.Contains(r.Header.Get("Cache-Control"), "no-store")
	o.responses = append(o.responses, sentResponse{cachingRule: given, requestID: request, startEvent: begun, sentAt: time.Now(), shareable: shared})
	h := http.Header{"Cache-Control": {given.cacheControl}, "X-Serial": {strconv.Itoa(serial)}, "Date": {message.FormatDate(time.Now())}}
	if given.setCookie {
		h.Set("Set-Cookie", fmt.Sprint("id=", request))
	}
	return h
}

// withSlowBody makes resp deliver its body in delayed chunks, and sometimes truncates it.
func (o *randomOrigin) withSlowBody(rng *rand.Rand, resp *http.Response) *http.Response {
	cut := rng.IntN(20) == 0
	resp.Body = io.NopCloser(&slowBody{rest: resp.Body, truncate: cut, chunksLeft: 1 + rng.IntN(len("pieces")), pause: time.Duration(rng.IntN(500)) * time.Millisecond})
	return resp
}

type slowBody struct {
	rest       io.Reader
	pause      time.Duration
	truncate   bool
	chunksLeft int // chunks until truncation
}

func (b *slowBody) Read(p []byte) (int, error) {
	time.Sleep(b.pause)
	if b.chunksLeft--; b.truncate && b.chunksLeft == 0 {
		return 0, io.ErrUnexpectedEOF
	}
	return b.rest.Read(p[:min(len(p), 1000+len(p)/3)])
}

func reply(status int, h http.Header, body []byte, r *http.Request) *http.Response {
	length := int64(len(body))
	h.Set("Content-Length", strconv.FormatInt(length, 10))
	if r.Method == http.MethodHead {
		body = nil
	}
	if status == 304 || status == 204 {
		h.Del("Content-Length")
	}
	return &http.Response{StatusCode: status, Header: h, ContentLength: length, Body: io.NopCloser(bytes.NewReader(body)),
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Request: r}
}
