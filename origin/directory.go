package origin

// directory.go is an origin that is a directory on this machine. Nothing outside of
// it can be reached: every file is opened through os.Root.

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"strconv"
	"strings"
	"syscall"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/internal/machine"
)

type directory struct {
	cfg      Config
	stats    *Stats
	contents contents
}

// newDirectory returns an origin for the directory, which must be there.
func newDirectory(cfg Config, stats *Stats) (*directory, error) {
	root, err := os.OpenRoot(cfg.Directory)
	if err != nil {
		return nil, fmt.Errorf("directory: %w", err)
	}
	_ = root.Close() // read only
	return &directory{cfg: cfg, stats: stats}, nil
}

// visit is a request in the directory as it is now: another may be put in its place
// while the node runs.
type visit struct {
	*directory
	root *os.Root
}

// roundTrip answers r from the directory.
func (d *directory) roundTrip(r *http.Request, target string) (*http.Response, error) {
	start := time.Now()
	d.stats.Requests.Add(1)
	closeBody(r)
	if err := checkTarget(target); err != nil {
		return nil, d.count(err)
	}
	root, err := os.OpenRoot(d.cfg.Directory)
	if err != nil {
		return nil, d.count(&Error{Kind: KindInternal, Err: err})
	}
	defer func() { _ = root.Close() }() // read only; open files stay
	resp, err := visit{d, root}.answer(r, target, start)
	if err != nil {
		return nil, d.count(&Error{Kind: KindInternal, Err: err})
	}
	d.stats.HeaderTime.observe(time.Since(start))
	return resp, nil
}

func (d *directory) count(err error) error {
	var e *Error
	if errors.As(err, &e) {
		d.stats.Errors[e.Kind.index()].Add(1)
	}
	return err
}

// answer finds the file and what is wanted of it.
func (d visit) answer(r *http.Request, target string, now time.Time) (*http.Response, error) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return methodNotAllowed(r), nil
	}
	raw, query, hasQuery := strings.Cut(target, "?")
	name, ok := fileName(raw, d.cfg.Dotfiles)
	if !ok {
		return plainResponse(r, http.StatusNotFound, ""), nil
	}
	f, info, err := d.open(name)
	if err == nil && info.IsDir() {
		_ = f.Close()                                                                  // read only
		if !strings.HasSuffix(raw, "/") && (len(d.cfg.Try) == 0 || d.hasIndex(name)) { // else /docs may be docs.html
			if hasQuery {
				query = "?" + query
			}
			resp := plainResponse(r, http.StatusMovedPermanently, "")
			resp.Header.Set("Location", raw+"/"+query) // a path: fileName refuses "//" at its start
			return resp, nil
		}
		name = path.Join(name, d.cfg.Index)
		f, info, err = d.open(name)
	} else if err == nil && strings.HasSuffix(raw, "/") {
		_ = f.Close() // read only
		err = fs.ErrNotExist
	}
	switch {
	case err == nil && !info.Mode().IsRegular():
		_ = f.Close() // read only
		return plainResponse(r, http.StatusNotFound, ""), nil
	case errors.Is(err, fs.ErrPermission):
		return plainResponse(r, http.StatusForbidden, ""), nil
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE), errors.Is(err, syscall.EIO):
		return nil, err
	case err != nil: // not there, outside, a name that is too long, a file for a directory
		return plainResponse(r, http.StatusNotFound, ""), nil
	}
	return d.serve(r, name, f, info, now)
}

func (d visit) hasIndex(dir string) bool {
	f, _, err := d.open(path.Join(dir, d.cfg.Index))
	if err == nil {
		_ = f.Close() // read only
	}
	return err == nil
}

// open opens what may be a file, without waiting for the other end of a pipe.
func (d visit) open(name string) (*os.File, fs.FileInfo, error) {
	const flags = os.O_RDONLY | syscall.O_NONBLOCK
	f, err := d.root.OpenFile(name, flags, 0)
	var errno syscall.Errno
	if err != nil && (errors.Is(err, fs.ErrNotExist) && !ascii(name) || !errors.As(err, &errno)) { // os.Root's own: it leads outside
		if other, ok := d.resolve(name); ok {
			f, err = d.root.OpenFile(other, flags, 0)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil {
		err = machine.AdmitOriginFile(f, &d.stats.FilesRefused)
	}
	if err != nil {
		_ = f.Close() // the error that is returned says more
		return nil, nil, err
	}
	return f, info, nil
}

// fileName returns the file that a path is of. There is one path for each file: no empty
// segments, no dots to resolve, no encoded slashes. Names that begin with a dot are
// nobody's business unless the configuration says so, but for .well-known (RFC 8615).
func fileName(raw string, dotfiles bool) (string, bool) {
	decoded, err := url.PathUnescape(raw)
	if err != nil || !strings.HasPrefix(decoded, "/") || strings.Count(decoded, "/") != strings.Count(raw, "/") ||
		strings.ContainsAny(decoded, "\x00\\") {
		return "", false
	}
	trimmed := strings.TrimSuffix(decoded[1:], "/")
	if trimmed == "" {
		return ".", decoded == "/"
	}
	for segment := range strings.SplitSeq(trimmed, "/") {
		if segment == "" || segment == "." || segment == ".." ||
			segment[0] == '.' && segment != ".well-known" && !dotfiles {
			return "", false
		}
	}
	return trimmed, true
}

// serve answers with a file, or with its smaller sibling.
func (d visit) serve(r *http.Request, name string, f *os.File, info fs.FileInfo, now time.Time) (*http.Response, error) {
	plain, err := d.contents.of(f, info, now)
	if err != nil {
		_ = f.Close() // the error that is returned says more
		return nil, err
	}
	h := http.Header{"Content-Type": {contentType(name, plain.utf8)}, "Accept-Ranges": {"bytes"}}
	if d.cfg.CacheControl != "" {
		h["Cache-Control"] = []string{d.cfg.CacheControl}
	}
	if smaller, coding, varies := d.sibling(name, r.Header["Accept-Encoding"]); varies {
		h["Vary"] = []string{"Accept-Encoding"}
		if smaller != nil {
			_ = f.Close() // read only
			f, info = smaller.file, smaller.info
			h["Content-Encoding"] = []string{coding}
			if plain, err = d.contents.of(f, info, now); err != nil {
				_ = f.Close() // as above
				return nil, err
			}
		}
	}
	declareSVGZ(h, name, plain.utf8)
	tag := `"` + plain.tag + `"`
	if settling(info, now) {
		tag = "W/" + tag
	}
	h["Etag"] = []string{tag}
	modified := info.ModTime().UTC().Truncate(time.Second)
	if !modified.After(now) && modified.Unix() > 0 {
		h["Last-Modified"] = []string{modified.Format(http.TimeFormat)}
	}
	a := choose(r, tag, h.Get("Content-Type"), modified, info.Size())
	resp := partResponse(r, a, h)
	if r.Method == http.MethodHead || a.Length == 0 {
		_ = f.Close() // read only
		return resp, nil
	}
	d.stats.Active.Add(1)
	file := &fileBody{file: f, info: info, dir: d.directory}
	content, _ := openSelection(a, func(off, n int64) (io.ReadCloser, error) { // cannot fail
		file.SectionReader = io.NewSectionReader(f, off, n)
		return io.NopCloser(file), nil
	})
	resp.Body = struct {
		io.Reader
		io.Closer
	}{content, file}
	return resp, nil
}

// partResponse returns a response, still without a body, for the parts of a file that choose picked.
func partResponse(r *http.Request, a policy.Selection, h http.Header) *http.Response {
	resp := newResponse(r, a.Status, h)
	switch {
	case a.Parts != nil:
		h["Content-Type"] = []string{a.Parts.ContentType()}
	case a.Status == http.StatusPartialContent:
		h["Content-Range"] = []string{fmt.Sprintf("bytes %d-%d/%d", a.Offset, a.Offset+a.Length-1, a.Size)}
	case a.Status == http.StatusRequestedRangeNotSatisfiable:
		h["Content-Range"] = []string{fmt.Sprintf("bytes */%d", a.Size)}
	}
	if a.Status != http.StatusNotModified {
		resp.ContentLength = a.Length
		h["Content-Length"] = []string{strconv.FormatInt(a.Length, 10)}
	}
	return resp
}

type sibling struct {
	file *os.File
	info fs.FileInfo
}

// siblings are the codings that files may be there in beside the plain ones, the
// smaller first.
var siblings = []struct{ coding, suffix string }{{"br", ".br"}, {"zstd", ".zst"}, {"gzip", ".gz"}}

// sibling opens the file that was compressed beforehand in the coding that the client
// likes best. varies: there are some.
func (d visit) sibling(name string, accept []string) (best *sibling, coding string, varies bool) {
	most := 0.0
	for _, s := range siblings {
		f, info, err := d.open(name + s.suffix)
		if err != nil {
			continue
		}
		regular, weight := info.Mode().IsRegular(), codingWeight(accept, s.coding)
		varies = varies || regular
		if !regular || weight <= most {
			_ = f.Close() // read only
			continue
		}
		if best != nil {
			_ = best.file.Close() // read only
		}
		best, coding, most = &sibling{f, info}, s.coding, weight
	}
	return best, coding, varies
}

// codingWeight is what Accept-Encoding gives a coding, 0 for none (RFC 9110 12.5.3).
func codingWeight(accept []string, coding string) (weight float64) {
	for _, line := range accept {
		for member := range strings.SplitSeq(line, ",") {
			name, parameter, _ := strings.Cut(member, ";")
			name = strings.ToLower(strings.TrimSpace(name))
			if name != coding && name != "*" || name == "*" && weight != 0 {
				continue
			}
			q := 1.0
			if value, ok := strings.CutPrefix(strings.ToLower(strings.TrimSpace(parameter)), "q="); ok {
				var err error
				if q, err = strconv.ParseFloat(value, 64); err != nil || !(q >= 0 && q <= 1) {
					q = 0
				}
			}
			if name == coding {
				return q
			}
			weight = q
		}
	}
	return weight
}

// fileBody is (a part of) a file. One that changes while it is read breaks off, so
// that nobody keeps halves of two.
type fileBody struct {
	*io.SectionReader
	file   *os.File
	info   fs.FileInfo
	dir    *directory
	closed bool
}

// Read implements io.Reader.
func (b *fileBody) Read(p []byte) (int, error) {
	n, err := b.SectionReader.Read(p)
	left := b.SectionReader.Size()
	at, _ := b.SectionReader.Seek(0, io.SeekCurrent)
	switch {
	case err == io.EOF && at < left:
		return n, b.dir.count(errorf(KindResponseIncomplete, "the file became shorter while it was read"))
	case err == io.EOF || err == nil && at == left:
		info, failed := b.file.Stat()
		if failed != nil || info.Size() != b.info.Size() || !info.ModTime().Equal(b.info.ModTime()) {
			return n, b.dir.count(errorf(KindResponseIncomplete, "the file changed while it was read"))
		}
		return n, io.EOF
	case err != nil:
		return n, b.dir.count(&Error{Kind: KindInternal, Err: err})
	}
	return n, nil
}

// Close implements io.Closer.
func (b *fileBody) Close() error {
	if b.closed {
		return nil
	}
	b.closed = true
	b.dir.stats.Active.Add(-1)
	return b.file.Close()
}

func newResponse(r *http.Request, status int, h http.Header) *http.Response {
	return &http.Response{
		StatusCode: status, Status: http.StatusText(status), Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: h, Body: http.NoBody, Request: r,
	}
}

func methodNotAllowed(r *http.Request) *http.Response {
	resp := plainResponse(r, http.StatusMethodNotAllowed, "")
	resp.Header.Set("Allow", "GET, HEAD")
	return resp
}

// plainResponse answers with a status, its name and a reason, which may be "".
func plainResponse(r *http.Request, status int, reason string) *http.Response {
	text := strings.TrimSuffix(strconv.Itoa(status)+" "+http.StatusText(status)+": "+reason, ": ") + "\n"
	resp := newResponse(r, status, http.Header{
		"Content-Type": {"text/plain; charset=utf-8"}, "Content-Length": {strconv.Itoa(len(text))},
	})
	resp.ContentLength = int64(len(text))
	if r.Method != http.MethodHead {
		resp.Body = io.NopCloser(strings.NewReader(text))
	}
	return resp
}
