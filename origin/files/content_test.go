package files

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fileInfo describes a file that need not exist.
type fileInfo struct {
	fs.FileInfo
	size              int64
	inode             uint64
	modified, changed time.Time
}

func (i fileInfo) Size() int64        { return i.size }
func (i fileInfo) ModTime() time.Time { return i.modified }
func (i fileInfo) Sys() any {
	return &syscall.Stat_t{Ino: i.inode, Ctim: syscall.NsecToTimespec(i.changed.UnixNano())}
}

type unreadable struct{}

func (unreadable) ReadAt([]byte, int64) (int, error) { return 0, syscall.EIO }

func TestOnlySettledFilesAreRemembered(t *testing.T) {
	now := time.Unix(1e9, 0)
	for _, c := range []struct {
		modified, changed time.Duration // ages
		remembered        bool
	}{
		{time.Second, time.Second, true}, {time.Second - 1, time.Hour, false}, {time.Hour, time.Second - 1, false},
	} {
		var cache contentCache
		info := fileInfo{size: 1, modified: now.Add(-c.modified), changed: now.Add(-c.changed)}
		_, err := cache.get(unreadable{}, info, now)
		want(t, "unreadable file", err, error(syscall.EIO))
		first := must(cache.get(strings.NewReader("a"), info, now))
		want(t, fmt.Sprint("remembered at ", c), must(cache.get(strings.NewReader("b"), info, now)) == first, c.remembered)
	}
}

func TestRememberedFilesAreLimited(t *testing.T) {
	var cache contentCache
	for i := range uint64(contentCacheMax + 10) {
		must(cache.get(strings.NewReader(""), fileInfo{inode: i, modified: time.Unix(1, 0), changed: time.Unix(1, 0)}, time.Now()))
	}
	want(t, "entries", len(cache.classes[0]), contentCacheMax)
}

func TestSmallFilesDoNotDisplaceLargeOnes(t *testing.T) {
	var cache contentCache
	old := time.Unix(1, 0)
	sizes := []int64{100_000, 1_000_000, 20_000_000}
	for _, size := range sizes {
		must(cache.get(strings.NewReader(""), fileInfo{size: size, modified: old, changed: old}, time.Now()))
	}
	for i := range uint64(4 * contentCacheMax) {
		must(cache.get(strings.NewReader(""), fileInfo{inode: i, modified: old, changed: old}, time.Now()))
	}
	for _, size := range sizes {
		if _, err := cache.get(unreadable{}, fileInfo{size: size, modified: old, changed: old}, time.Now()); err != nil {
			t.Errorf("the file of %d bytes was read again", size)
		}
	}
}

func TestLargeFileIsNotRead(t *testing.T) {
	_, err := scanFile(unreadable{}, fileInfo{size: hashSizeMax})
	want(t, "at the limit", err, error(syscall.EIO))
	want(t, "ETag above the limit", must(scanFile(unreadable{}, fileInfo{size: hashSizeMax + 1, modified: time.Unix(255, 0)})).etag, "4000001-ff")
}

func TestWeakAndRepeatedValidators(t *testing.T) {
	const date = "Mon, 02 Jan 2006 15:04:05 GMT"
	for _, c := range []struct {
		tag    string
		header http.Header
		status int
	}{
		{`W/"a"`, http.Header{"If-Match": {`"a"`}}, 412},
		{`W/"a"`, http.Header{"If-None-Match": {`"a"`}}, 304},
		{`W/"a"`, http.Header{"Range": {"bytes=0-0"}, "If-Range": {`W/"a"`}}, 200},
		{`W/"a"`, http.Header{"Range": {"bytes=0-0"}, "If-Range": {date}}, 200},
		{`"a"`, http.Header{"Range": {"bytes=0-0"}, "If-Range": {date}}, 206},
		{`"a"`, http.Header{"Range": {"bytes=0-0"}, "If-Range": {"yesterday"}}, 200},
		{`"a"`, http.Header{"Range": {"bytes=0-0"}, "If-Range": {`"a"`, `"a"`}}, 200},
		{`"a"`, http.Header{"Range": {"bytes=0-0", "bytes=1-1"}}, 200},
		{`"a"`, http.Header{"If-Modified-Since": {date, date}}, 200},
	} {
		got := evaluateConditions(&http.Request{Method: "GET", Header: c.header}, c.tag, "text/plain", must(http.ParseTime(date)), 10)
		want(t, fmt.Sprint(c.tag, c.header), got.Status, c.status)
	}
}

func TestCodingWeights(t *testing.T) {
	for accept, weight := range map[string]float64{
		"BR ; Q=0.5": 0.5, "br;q=1": 1, "br;q=1.001": 0, "br;q=-1": 0, "br;q=NaN": 0, "gzip": 0,
		"*;q=0.2, br;q=0.7": 0.7, "*, br;q=0": 0, "*;q=0.2, *": 0.2, "gzip, *;q=0.3": 0.3,
	} {
		want(t, accept, codingWeight([]string{accept}, "br"), weight)
	}
}

func TestDirectoryDetails(t *testing.T) {
	f, dir := newFixture(t, map[string]string{
		"docs/index.html": "docs", "bare/a": "", "a.txt": "0123456789", "a.txt.br/a": "", "apple-app-site-association": "{}",
		"b.js": "plain", "b.js.br": "BR", "b.js.gz": "GZ", "text.svgz": "<svg/>", "packed.svgz": "\x1f\x8b",
	}, func(c *Config) { c.TriesPaths = true })
	header := func(target, name string, fields ...string) string {
		resp, _ := f.fetch("GET", target, fields...)
		return fmt.Sprint(resp.StatusCode, " ", resp.Header.Get(name))
	}
	want(t, "folder with an index", header("/docs", "Location"), "301 /docs/")
	want(t, "folder without one, left to the try list", header("/bare", "Location"), "404 ")
	want(t, "a folder is no compressed copy", header("/a.txt", "Vary", "Accept-Encoding", "br"), "200 ")
	want(t, "a later coding with more weight", header("/b.js", "Content-Encoding", "Accept-Encoding", "br;q=0.5, gzip"), "200 gzip")
	want(t, "type by name", header("/apple-app-site-association", "Content-Type"), "200 application/json")
	want(t, "uncompressed .svgz", header("/text.svgz", "Content-Encoding"), "200 ")
	want(t, "compressed .svgz", header("/packed.svgz", "Content-Encoding"), "200 gzip")
	want(t, "length of a 304", header("/a.txt", "Content-Length", "If-None-Match", "*"), "304 ")

	for at, dated := range map[time.Time]bool{time.Unix(0, 0): false, time.Unix(1, 0): true, time.Now().Add(time.Hour): false} {
		must(0, os.Chtimes(filepath.Join(dir, "a.txt"), at, at))
		want(t, fmt.Sprint("Last-Modified of ", at), header("/a.txt", "Last-Modified") != "200 ", dated)
	}

	resp := must(f.do("GET", "/a.txt", "Range", "bytes=0-1,8-9"))
	body := string(must(io.ReadAll(resp.Body)))
	want(t, "both parts in "+body, strings.Contains(body, "0-1/10\r\n\r\n01\r\n") && strings.Contains(body, "8-9/10\r\n\r\n89\r\n"), true)
	resp.Body.Close()
	resp.Body.Close()
	want(t, "open bodies after closing twice", f.cfg.Active.Load(), 0)

	_, err := NewDirectory(Config{Path: filepath.Join(dir, "missing")})
	want(t, "missing directory", errors.Is(err, fs.ErrNotExist), true)
}

func TestSymlinkChainsAreLimited(t *testing.T) {
	f, dir := newFixture(t, map[string]string{"0": "file"}, nil)
	for i := range symlinksMax + 1 {
		must(0, os.Symlink(filepath.Join(dir, fmt.Sprint(i)), filepath.Join(dir, fmt.Sprint(i+1))))
	}
	for links, status := range map[int]int{symlinksMax: 200, symlinksMax + 1: 404} {
		resp, _ := f.fetch("GET", fmt.Sprint("/", links))
		want(t, fmt.Sprint(links, " links"), resp.StatusCode, status)
	}
}
