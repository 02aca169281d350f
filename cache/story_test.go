package cache

// A story is a txtar file in testdata/stories that tests one rule or bug. It runs against the real
// handler and store in a synctest bubble, so sleeping takes no real time.
//
// The archive's comment is the script. Its files are the origin's responses (status line, headers,
// blank line, body) and, in route.yaml, the route's rules. Script lines:
//
//	origin NAME [PATH]        respond with file NAME, for PATH or all paths; "down" fails the request
//	METHOD TARGET             send a request (get, head, post, put, delete, options, move, copy, purge);
//	                          the indented lines below it are its headers
//	rules FILE                replace the route's rules, as a reload does
//	authority NAME            send later requests to this authority
//	want KEY VALUE            check the last response; KEY is status, body, aborted, a header name,
//	                          or decoded (the decompressed body)
//	lacks NAME                check that the last response lacks this header
//	requests N                check the number of origin requests since the last such check
//	saw NAME VALUE            check a header of the last origin request, or its :method,
//	                          :authority or :target
//	unseen NAME               check that the last origin request lacks this header
//	seen-like NAME PATTERN    match a header of the last origin request, as path.Match does
//	sleep DURATION            advance the time
//	purge [soft] KIND [NAME]  purge on the current host; with kind host, NAME is the host to purge
//	sweep                     wait until all purges are swept
//	fence, unfence            hide the responses stored so far, or allow them again
//	restart, crash            reopen the cache from disk; crash uses only the data already written

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/textproto"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.yaml.in/yaml/v4"
	"golang.org/x/tools/txtar"

	"edgecdn/cache/cachetest"
	"edgecdn/cache/store"
	"edgecdn/origin/proxy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestStories(t *testing.T) {
	files, err := filepath.Glob("testdata/stories/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no stories", err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		name := strings.TrimSuffix(filepath.Base(file), ".txt") + rfcSections(data)
		for _, tiers := range []string{"memory", "tiered"} {
			t.Run(name+"/"+tiers, func(t *testing.T) {
				if testing.Short() && tiers == "tiered" {
					t.Skip("a disk store makes long waits slow")
				}
				synctest.Test(t, func(t *testing.T) { runStory(t, txtar.Parse(data), tiers == "tiered") })
			})
		}
	}
}

// rfcSections returns the RFC sections in a story's first line, such as ":RFC9111-4.2.3,5.1", or "".
func rfcSections(story []byte) string {
	first, _, _ := strings.Cut(string(story), "\n")
	found := regexp.MustCompile(`RFC (\d+)((?: [\d.]*\d)(?:, [\d.]*\d)*)?`).FindStringSubmatch(first)
	if found == nil {
		return ""
	}
	return ":RFC" + found[1] + strings.Replace(strings.ReplaceAll(found[2], ", ", ","), " ", "-", 1)
}

// fixture is a cache with a scripted origin and a real store.
type fixture struct {
	dir          string // directory of the disk tier
	t            *testing.T
	cache        *Cache
	routes       *route.Table
	origin       *scriptedOrigin
	lastResponse *recorder
	// authority is the authority of requests. The default is a.test.
	authority string
	close     func()
	tiered    *store.Tiered // the store without its wrappers
	stopLoops func()
	purgeLog  purgeLog
	keyRules  route.KeyRules // the active key rules
	// storeWrappers decorate the store.
	storeWrappers []func(Store) Store
	// duringDecode is called once, when the store next decodes a header.
	duringDecode func()
}

func newFixture(t *testing.T, host route.Host, disk bool, wrap ...func(Store) Store) *fixture {
	t.Helper()
	cfg := store.DiskConfig{}
	if disk {
		cfg = store.DiskConfig{Path: t.TempDir(), Bytes: 64 << 20}
	}
	return newFixtureWithDisk(t, host, cfg, wrap...)
}

// newFixtureWithDisk is like newFixture, with the given disk tier. An empty path means no disk.
func newFixtureWithDisk(t *testing.T, host route.Host, disk store.DiskConfig, wrap ...func(Store) Store) *fixture {
	t.Helper()
	b := &fixture{dir: disk.Path, t: t, storeWrappers: wrap, origin: &scriptedOrigin{handlers: map[string]originFunc{}}}
	if err := b.applyHostConfig(host); err != nil {
		t.Fatal(err)
	}
	b.open(disk)
	t.Cleanup(func() { b.close() })
	return b
}

// applyHostConfig activates the host's rules, as a reload does.
func (b *fixture) applyHostConfig(host route.Host) error {
	host.Names, host.Origin = append(host.Names, "*"), "o"
	hosts := []route.Host{host}
	table, err := route.NewTable(hosts)
	if err != nil {
		return err
	}
	b.routes = table
	rules := route.KeyRulesOf(hosts)
	if b.cache != nil {
		since := b.cache.purges.FutureOrder()
		if err := rules.UpdateSince(b.keyRules, since); err != nil {
			return err
		}
		b.cache.purges.AdvanceOrderTo(since)
	}
	table.SetKeysSince(rules)
	b.keyRules = rules
	return nil
}

// open creates the cache and its store, and runs them until close is called.
func (b *fixture) open(disk store.DiskConfig) {
	t := b.t
	prepare := func(meta *store.Meta) (any, int64, error) {
		callOnce(&b.duringDecode)
		return Prepare(meta)
	}
	cfg := store.Config{Memory: store.MemoryConfig{Bytes: 64 << 20}, Prepare: prepare, Unsalted: Unsalted}
	if disk.Path != "" {
		cfg.Disk = []store.DiskConfig{disk}
	}
	tiered, err := store.Open(cfg, nil)
	if err != nil {
		t.Fatal(err)
	}
	var st Store = tiered
	for _, wrap := range b.storeWrappers {
		st = wrap(st)
	}
	b.startAndReplayPurges(tiered, func() {
		b.cache = New(Config{Store: st, Proxy: proxy.New(proxy.Config{Origin: cachetest.Origin(b.origin.respond)}), Match: b.matchRoute})
	})
	b.tiered = tiered
	b.startLoops()
	b.close = func() {
		b.cache.proxy.Close()
		b.cache.Close()
		b.stopLoops()
		if err := tiered.Close(); err != nil {
			t.Error("store.Close:", err)
		}
		if n := b.origin.bodies.openCount.Load(); n != 0 {
			t.Errorf("%d bodies of the origin's were not closed", n)
		}
	}
}

// startLoops runs the background work of the store and the purge table until stopLoops is called.
func (b *fixture) startLoops() {
	ctx, cancel := context.WithCancel(context.Background())
	ran := make(chan error, 2)
	go func() { ran <- b.tiered.Run(ctx) }()
	go func() { ran <- b.cache.purges.Run(ctx) }()
	b.stopLoops = func() {
		cancel()
		for range 2 {
			if err := <-ran; err != nil && !errors.Is(err, context.Canceled) {
				b.t.Error("Run:", err)
			}
		}
	}
}

// sleep lets simulated time pass. The idle loops wake half a million times a day, so they rest in the middle of a
// long sleep. Before and after that rest, they run for longer than their longest interval.
func (b *fixture) sleep(d time.Duration) {
	const awake = 15 * time.Minute
	if d <= 2*awake {
		time.Sleep(d)
		return
	}
	time.Sleep(awake)
	b.stopLoops()
	time.Sleep(d - 2*awake)
	b.startLoops()
	time.Sleep(awake)
}

type originFunc func(*http.Request) (*http.Response, error)

// scriptedOrigin responds from a script and records its requests.
type scriptedOrigin struct {
	mu          sync.Mutex
	handlers    map[string]originFunc // by path; "" for all
	requests    int
	lastRequest *http.Request
	bodies      bodyTracker
}

func (o *scriptedOrigin) respond(r *http.Request) (*http.Response, error) {
	path, _ := message.SplitTarget(r.RequestURI)
	o.mu.Lock()
	o.requests++
	o.lastRequest = r
	handler := o.handlers[path]
	if handler == nil {
		handler = o.handlers[""]
	}
	o.mu.Unlock()
	if r.Body != nil {
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			return nil, err
		}
	}
	resp, err := handler(r)
	if err == nil {
		o.bodies.track(resp)
	}
	return resp, err
}

// scriptedResponse returns a handler that sends the response in data. {date} is the current time,
// {date-1h} an hour earlier. X-Delay: 1s delays the response, X-Encode compresses its body, and X-Cut
// truncates it.
func scriptedResponse(data []byte) originFunc {
	return func(r *http.Request) (*http.Response, error) {
		text := string(data)
		for {
			before, rest, ok := strings.Cut(text, "{date")
			if !ok {
				break
			}
			shift, after, _ := strings.Cut(rest, "}")
			d := time.Duration(0)
			if shift != "" {
				var err error
				if d, err = time.ParseDuration(shift); err != nil {
					return nil, err
				}
			}
			text = before + message.FormatDate(time.Now().Add(d)) + after
		}
		in := textproto.NewReader(bufio.NewReader(strings.NewReader(text)))
		line, err := in.ReadLine()
		if err != nil {
			return nil, err
		}
		resp := &http.Response{Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Request: r}
		if _, err := fmt.Sscan(line, &resp.StatusCode); err != nil {
			return nil, err
		}
		h, err := in.ReadMIMEHeader()
		if err != nil && err != io.EOF {
			return nil, err
		}
		body, err := io.ReadAll(in.R)
		body = bytes.TrimSuffix(body, []byte("\n"))
		if coding := h.Get("X-Encode"); coding != "" {
			body = compressWith(coding, body)
		}
		resp.Header, resp.ContentLength = http.Header(h), int64(len(body))
		resp.Header.Set("Content-Length", fmt.Sprint(len(body)))
		if r.Method == http.MethodHead || resp.StatusCode == 304 {
			body = nil
		}
		resp.Body = io.NopCloser(bytes.NewReader(body))
		if delay := h.Get("X-Delay"); delay != "" {
			d, err := time.ParseDuration(delay)
			if err != nil {
				return nil, err
			}
			time.Sleep(d)
		}
		if cut := h.Get("X-Cut"); cut != "" { // the read fails before the declared length
			resp.ContentLength += 100
			resp.Body = io.NopCloser(io.MultiReader(bytes.NewReader(body), errReader{}))
		}
		return resp, err
	}
}

type errReader struct{}

func (errReader) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

// recorder is an http.ResponseWriter that records the response as a client would receive it.
type recorder struct {
	header               http.Header
	status               int
	sentHeader           http.Header
	informationalHeaders []http.Header
	body                 bytes.Buffer
	aborted              bool
	headerTime           time.Time       // when the header was written
	beforeWrite          func()          // called before each write
	clientCtx            context.Context // writes fail when it is done
}

func (w *recorder) Header() http.Header { return w.header }

func (w *recorder) WriteHeader(status int) {
	switch {
	case status < 200 && status != 101:
		w.informationalHeaders = append(w.informationalHeaders, w.header.Clone())
	case w.status == 0:
		w.status, w.sentHeader, w.headerTime = status, w.header.Clone(), time.Now()
	}
}

func (w *recorder) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(200)
	}
	if w.beforeWrite != nil {
		w.beforeWrite()
	}
	if w.clientCtx != nil && w.clientCtx.Err() != nil {
		return 0, w.clientCtx.Err()
	}
	w.reserve(len(p))
	return w.body.Write(p)
}

// reserve makes space for n more bytes, and for the whole of a large body. Under the race detector, a bytes.Buffer
// that grows by itself is the largest cost of such a body.
func (w *recorder) reserve(n int) {
	const large, reservedMax = 256 << 10, 64 << 20
	if n <= w.body.Available() {
		return
	}
	size := max(w.body.Len()+n, 2*w.body.Len())
	declared, _ := strconv.Atoi(w.sentHeader.Get("Content-Length"))
	if size > large && declared >= w.body.Len()+n {
		size = min(declared, max(size, reservedMax))
	}
	grown := make([]byte, 0, size)
	w.body = *bytes.NewBuffer(append(grown, w.body.Bytes()...))
}

func (w *recorder) Flush() {}

func (b *fixture) request(method, target string, fields ...message.Field) *message.Request {
	rt, err := b.routes.Match("a.test", target)
	if err != nil {
		b.t.Fatal(target, err)
	}
	authority := cmp.Or(b.authority, "a.test")
	r := &message.Request{Method: method, Scheme: "https", Authority: authority, Host: strings.TrimSuffix(strings.ToLower(authority), ":443"), Target: target,
		Fields: fields, Client: netip.MustParseAddrPort("192.0.2.7:1234"), Proto: message.HTTP2, Country: "DE"}
	if r.Route, err = rt.Apply(&route.Request{Method: method, Scheme: r.Scheme, Host: r.Host, Target: target, Fields: fields, Client: r.Client.Addr()}); err != nil {
		b.t.Fatal(target, err)
	}
	return r
}

// do sends a request the way an engine does.
func (b *fixture) do(ctx context.Context, r *message.Request) *recorder {
	w := &recorder{header: http.Header{}}
	b.serve(ctx, w, r)
	return w
}

func (b *fixture) serve(ctx context.Context, w *recorder, r *message.Request) {
	if hit, ok := b.cache.Lookup(r); ok {
		defer hit.Release()
		for _, f := range hit.AppendFields(nil) {
			w.header.Add(f.Name, f.Value)
		}
		w.WriteHeader(hit.Status)
		if r.Method != "HEAD" {
			_, _ = w.Write(hit.Body())
		}
		return
	}
	hr, _ := http.NewRequestWithContext(message.NewContext(ctx, r), r.Method, "https://a.test/", strings.NewReader("upload"))
	hr.ProtoMajor, hr.Proto = 2, "HTTP/2.0"
	defer func() {
		if p := recover(); p == http.ErrAbortHandler {
			w.aborted = true
		} else if p != nil {
			panic(p)
		}
	}()
	b.cache.ServeHTTP(w, hr)
}

func runStory(t *testing.T, story *txtar.Archive, disk bool) {
	files := map[string][]byte{}
	for _, f := range story.Files {
		files[f.Name] = f.Data
	}
	var host route.Host
	if err := yaml.Load(files["route.yaml"], &host); err != nil && files["route.yaml"] != nil {
		t.Fatal("route.yaml:", err)
	}
	b := newFixture(t, host, disk)
	lines := strings.Split(string(story.Comment), "\n")
	for i := 0; i < len(lines); i++ {
		line := strings.TrimRight(lines[i], " ")
		if line == "" || line[0] == '#' {
			continue
		}
		var fields []message.Field
		for i+1 < len(lines) && strings.HasPrefix(lines[i+1], "  ") {
			i++
			name, value, _ := strings.Cut(strings.TrimSpace(lines[i]), ":")
			fields = append(fields, message.Field{strings.ToLower(name), strings.TrimSpace(value)})
		}
		verb, rest, _ := strings.Cut(line, " ")
		if err := b.runStoryStep(verb, rest, fields, files); err != nil {
			t.Errorf("line %d: %s: %v", i+1, line, err)
		}
	}
}

func (b *fixture) runStoryStep(verb, rest string, fields []message.Field, files map[string][]byte) error {
	arg, value, _ := strings.Cut(rest, " ")
	switch verb {
	case "origin":
		b.origin.mu.Lock()
		defer b.origin.mu.Unlock()
		if arg == "down" {
			b.origin.handlers[value] = func(*http.Request) (*http.Response, error) { return nil, errors.New("down") }
			return nil
		}
		if files[arg] == nil {
			return errors.New("no such file")
		}
		b.origin.handlers[value] = scriptedResponse(files[arg])
	case "rules":
		var host route.Host
		if err := yaml.Load(files[arg], &host); err != nil {
			return err
		}
		return b.applyHostConfig(host)
	case "authority":
		b.authority = arg
	case "purge", "sweep", "restart", "crash", "fence", "unfence":
		if !strings.HasPrefix(arg, "/") {
			return b.purgeStep(verb, strings.Fields(rest))
		}
		fallthrough
	case "get", "head", "post", "put", "delete", "options", "move", "copy":
		r := b.request(strings.ToUpper(verb), arg, fields...)
		r.HasBody = verb == "post" || verb == "put"
		b.lastResponse = b.do(context.Background(), r)
		synctest.Wait()
	case "want":
		return b.want(arg, value)
	case "lacks":
		if v, ok := b.lastResponse.sentHeader[http.CanonicalHeaderKey(arg)]; ok {
			return fmt.Errorf("got %q", v)
		}
	case "requests", "saw", "unseen", "seen-like":
		return b.origin.check(verb, arg, value)
	case "sleep":
		d, err := time.ParseDuration(arg)
		b.sleep(d)
		return err
	default:
		return errors.New("no such step")
	}
	return nil
}

func (b *fixture) want(key, value string) error {
	var got string
	switch key {
	case "status":
		got = fmt.Sprint(b.lastResponse.status)
	case "body":
		got = b.lastResponse.body.String()
	case "decoded":
		got = decodedBody(b.lastResponse)
	case "aborted":
		got = fmt.Sprint(b.lastResponse.aborted)
	default:
		got = strings.Join(b.lastResponse.sentHeader.Values(key), ", ")
	}
	if got != value {
		return fmt.Errorf("got %q", got)
	}
	return nil
}

func (o *scriptedOrigin) check(verb, arg, value string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch verb {
	case "requests":
		n := o.requests
		o.requests = 0
		if fmt.Sprint(n) != arg {
			return fmt.Errorf("the origin saw %d", n)
		}
	case "saw":
		got := strings.Join(o.lastRequest.Header.Values(arg), ", ")
		switch arg {
		case ":method":
			got = o.lastRequest.Method
		case ":authority":
			got = o.lastRequest.Host
		case ":target":
			got = o.lastRequest.RequestURI
		}
		if got != value {
			return fmt.Errorf("the origin saw %q", got)
		}
	case "seen-like":
		got := strings.Join(o.lastRequest.Header.Values(arg), ", ")
		if ok, err := path.Match(value, got); err != nil || !ok {
			return fmt.Errorf("the origin saw %q", got)
		}
	case "unseen":
		if got, ok := o.lastRequest.Header[http.CanonicalHeaderKey(arg)]; ok && got != nil {
			return fmt.Errorf("the origin saw %q", got)
		}
	}
	return nil
}

func (b *fixture) matchRoute(host, target string) (*route.Route, error) {
	return b.routes.Match(host, target)
}
