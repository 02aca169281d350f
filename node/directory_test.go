package node

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"edgecdn/admin/view"
	"edgecdn/internal/filechange"
)

// open sends a GET with headers, given as alternating names and values.
func (s *ruleSite) open(host, target string, fields ...string) *http.Response {
	s.t.Helper()
	listeners, _ := s.server.Addresses()
	r, _ := http.NewRequest(http.MethodGet, "http://"+listeners[0]+target, nil)
	r.Host, r.Close = host, true
	for i := 0; i < len(fields); i += 2 {
		r.Header.Set(fields[i], fields[i+1])
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// awaitProof requests a file until it is old enough to be a hit, and returns that response.
func (s *ruleSite) awaitProof(host, target string, fields ...string) *http.Response {
	s.t.Helper()
	dir, _ := os.Open(s.dir)
	defer dir.Close()
	if local, _ := filechange.IsLocal(dir); !local {
		s.t.Skip("the temporary directory's file system allows no proofs")
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(50 * time.Millisecond) {
		if resp := s.open(host, target, fields...); strings.Contains(resp.Header.Get("Cache-Status"), "; hit") {
			return resp
		}
	}
	s.t.Fatalf("%s%s never became a hit", host, target)
	return nil
}

func TestUnchangedFileIsAHit(t *testing.T) {
	missing, asked := startStatusOrigin(t, 404)
	s := startRuleSite(t, `
origins: {a: {directory: DIR/a}, b: {directory: DIR/b}, web: {url: `+missing+`}}
hosts:
  - {names: [files.test], origin: a}
  - names: [chain.test]
    origin: a
    cache: {freshness: [{status: [404], lifetime: 1h}]}
    fallback: {statuses: [404], origins: [web, b]}`, "a/1", "b/1", "b/2")
	s.expect("files.test", "GET /1 > 200 | saw a/1")
	tag := s.awaitProof("files.test", "/1").Header.Get("Etag")

	freshened, stored, start := s.cache.Stats().Freshened.Load(), s.cache.Stats().Stored.Load(), time.Now()
	for _, fields := range [][]string{nil, {"If-None-Match", tag}, {"Range", "bytes=1-2"}} {
		h := s.awaitProof("files.test", "/1", fields...).Header
		date, err := http.ParseTime(h.Get("Date"))
		if err != nil || len(h["Date"]) != 1 || date.Before(start.Truncate(time.Second)) || h["Age"] != nil {
			t.Errorf("with %q: got %v, want the current Date and no Age", fields, h)
		}
	}
	if s.cache.Stats().Freshened.Load() != freshened || s.cache.Stats().Stored.Load() != stored {
		t.Error("a hit has revalidated or stored the response")
	}

	s.awaitProof("chain.test", "/1")
	for range 5 { // the server may get the page at any time
		s.expect("chain.test", "GET /2 > 200 | saw b/2")
	}
	if n := asked.Load(); n != 5 {
		t.Errorf("the server before the directory got %d of 5 requests", n)
	}

	query := view.ExplainQuery{URL: "http://files.test/1"}
	if e := s.explainer().Explain(query); !e.Hit || e.Remedy != "" {
		t.Errorf("an unchanged file is explained as %q, with the remedy %q, want a hit", e.Action, e.Remedy)
	}
	s.writeFiles("a/1=edited")
	if s.explainer().Explain(query).Hit {
		t.Error("an edited file is explained as a hit")
	}

	s.writeFiles("a/1")
	s.awaitProof("files.test", "/1")
	s.edit("/a}", "/b}")
	s.expect("files.test", "GET /1 > 200 | saw b/1")
}

// Repeated requests for a missing file are passed, which costs less than a fill.
func TestMissingFileAppearsAtOnce(t *testing.T) {
	s := startRuleSite(t, `
origins: {a: {directory: DIR/a, cache_control: max-age=60}}
hosts: [{names: [files.test], origin: a}]`, "a/1")
	s.expect("files.test", "GET /2 > 404")
	for range 40 {
		s.expect("files.test", "GET /2 > 404 | Cache-Status: *detail=hit-for-miss")
	}
	s.writeFiles("a/2")
	s.expect("files.test", "GET /2 > 200 | saw a/2", "GET /2 > 200", "GET /2 > 200"+wantCacheHit)
}

func TestLargeFileStaysInItsDirectory(t *testing.T) {
	s := startRuleSite(t, `
origins: {a: {directory: DIR/a}, ttl: {directory: DIR/a, cache_control: max-age=60}}
hosts: [{names: [files.test], origin: a}, {names: [ttl.test], origin: ttl}]`,
		"a/large.txt="+strings.Repeat("text ", 300_000), "a/medium.bin="+strings.Repeat("bin", 500_000))
	content := make([]byte, 40<<20) // more than the socket buffers hold
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	s.writeFiles("a/large.bin=" + string(content))
	content = append(content, '\n')

	for _, target := range []string{"/large.bin", "/large.bin?range-first"} {
		for i := range 3 {
			resp, want := s.open("files.test", target, "Range", "bytes=5000000-5299999"), content[5000000:5300000]
			if (i == 0) == (target == "/large.bin") {
				resp, want = s.open("files.test", target), content
			}
			if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s, request %d: got %d bytes and %v, want %d bytes of the file", target, i, len(got), err, len(want))
			}
		}
	}
	s.expect("files.test", "GET /medium.bin > 200 | Cache-Status: *detail=local-file")
	if n := s.cache.Stats().Stored.Load(); n != 0 {
		t.Errorf("%d responses were stored, want none", n)
	}
	s.expect("files.test", "GET /large.txt > 200"+wantCacheStored)
	s.expect("ttl.test", "GET /medium.bin > 200"+wantCacheStored)

	resp := s.open("files.test", "/large.bin")
	if err := os.WriteFile(filepath.Join(s.dir, "a/large.bin"), make([]byte, len(content)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, resp.Body); err == nil {
		t.Error("a download looks complete, although its file was overwritten")
	}
}

// With sendfile, the bytes that wait in a socket would change with the file.
func TestOverwriteDoesNotReachTheBytesThatWereSent(t *testing.T) {
	s := startRuleSite(t, `
origins: {a: {directory: DIR/a}}
hosts: [{names: [files.test], origin: a}]`, "a/file.bin="+strings.Repeat("old", 500_000))
	resp := s.open("files.test", "/file.bin")
	s.expect("files.test", "GET /file.bin > 200") // meanwhile, the first response is written to its socket
	file, err := os.OpenFile(filepath.Join(s.dir, "a/file.bin"), os.O_WRONLY, 0)
	if err == nil {
		_, err = file.WriteString(strings.Repeat("new", 500_000))
	}
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	if got, _ := io.ReadAll(resp.Body); bytes.Contains(got, []byte("new")) {
		t.Errorf("got %d bytes with parts of the new version", len(got))
	}
}
