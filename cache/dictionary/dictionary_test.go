package dictionary

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/publish"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func FuzzPattern(f *testing.F) {
	for path, want := range map[string]string{
		"/assets/index-B4x_9aQz.js": "/assets/index-*.js", "/my-page--4x-9aQ-.css": "/my-page-*.css",
		"/main.3f2a1b4c.chunk.js": "/main.*.chunk.js", "/app-0123456789abcdef.mjs": "/app-*.mjs",
		"/app.js": "", "/.js": "", "/date-selector.js": "", "/jquery-3.7.1.min.js": "", "/0123456789.js": "",
		"/logo-B4x_9aQz.png": "", `/a"-B4x_9aQz.js`: "", "/(a)/b-B4x_9aQz.js": "", "//b-B4x_9aQz.js": "",
	} {
		if p, ok := hashPattern(path); ok != (want != "") || ok && p.prefix+"*"+p.suffix != want {
			f.Errorf("%s: %v, %t; want %q", path, p, ok, want)
		}
		f.Add(path)
	}
	f.Fuzz(func(t *testing.T, path string) {
		if p, ok := hashPattern(path); ok && (!p.matches(path) || parsePattern(`id="1", match="`+p.prefix+"*"+p.suffix+`"`, path) != p) {
			t.Errorf("%q does not match its pattern %v", path, p)
		}
	})
}

func TestHitsAllocateNothing(t *testing.T) {
	c, r, rt := New(nil, nil), new(message.Request), &route.Route{Origin: route.Published}
	header := make([]message.Field, 0, 2)
	if n := testing.AllocsPerRun(10, func() {
		r.Reset()
		r.Route, r.Target = rt, "/index-B4x_9aQz.js"
		if c.OffersDictionary(r) || len(c.Announce(header, r, 200)) != 2 {
			t.Error("not announced")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestMemoryIsLimited(t *testing.T) {
	var d deltaCache
	body := make([]byte, 1<<20)
	for i := range byte(100) {
		d.add(entry{deltaKey{file: publish.Hash{i}}, body})
		if d.lookup(deltaKey{}) == nil {
			t.Fatal("a delta in use was dropped")
		}
	}
	if len(d.index) != 31 || d.stats.Evicted.Load() != 69 || d.stats.Bytes.Load() > memoryMax {
		t.Errorf("%d deltas, %d bytes", len(d.index), d.stats.Bytes.Load())
	}
}

func TestWorkIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d deltaCache
		var f publish.File
		slow := func(publish.File) ([]byte, error) {
			d.get(f, f, func(publish.File) ([]byte, error) { panic("a second encoder") })
			<-time.After(time.Second)
			return nil, errors.New("damaged")
		}
		for end := time.Now().Add(400 * time.Second); time.Now().Before(end); <-time.After(50 * time.Millisecond) {
			d.get(f, f, slow)
		}
		if seconds := d.stats.Failed.Load(); seconds < 100 || seconds > 105 {
			t.Errorf("worked for %d of 400 seconds", seconds)
		}
	})
}

func TestTinyDictionaries(t *testing.T) {
	read := func(f publish.File) ([]byte, error) { return []byte(strings.Repeat("a", int(f.Size))), nil }
	for _, size := range []int64{0, 1, 9} {
		if body, err := encode(publish.File{Size: size}, publish.File{Size: 1000}, read); err != nil || len(body) > 100 {
			t.Errorf("%d bytes: a delta of %d, %v", size, len(body), err)
		}
	}
}
