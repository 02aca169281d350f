package script

import (
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// responseSpec is the response that the parameters of /_origin/respond describe.
type responseSpec struct {
	status        int
	fields        []field
	interimFields []field
	interimStatus int
	delay         time.Duration
	chunkDelay    time.Duration
	chunks        int
	size          int64
	body          io.Reader
	bodyPrefix    string // sent before body
	truncateAfter int64  // abort after this many body bytes; -1 for never
	abortWithRST  bool   // abort with a TCP RST
	chunked       bool
	ranges        bool
	trailers      []field
	etag          string
}

// respond sends the response that the query parameters describe.
func (s *Script) respond(w http.ResponseWriter, r *http.Request) {
	p := newParams(r)
	fails := p.numberSet("fail")
	spec := responseSpec{
		status:        p.number("status", 200, 200, 599),
		fields:        p.fields("header"),
		interimFields: p.fields("early"),
		interimStatus: p.number("early_status", http.StatusEarlyHints, 102, 199),
		delay:         p.delay("delay", 0),
		chunkDelay:    p.delay("chunk_delay", 0),
		chunks:        p.number("chunks", 1, 1, chunksMax),
		size:          p.size("size", 0),
		truncateAfter: p.size("truncate", -1),
		abortWithRST:  p.flag("rst"),
		chunked:       p.flag("chunked"),
		ranges:        p.flag("ranges"),
		trailers:      p.fields("trailer"),
		etag:          p.text("etag"),
		bodyPrefix:    p.text("body"),
	}
	for _, name := range p.values["echo"] {
		spec.bodyPrefix += fmt.Sprintf("%s: %s\n", name, strings.Join(r.Header.Values(name), ", "))
	}
	zipped := p.flag("gzip")
	failStatus := p.number("fail_status", http.StatusServiceUnavailable, 200, 599)
	if !p.ok(w) {
		return
	}
	count := s.targets.add(r.RequestURI)
	w.Header().Set("X-Origin-Count", strconv.FormatInt(count, 10))
	if fails(count) {
		spec.status, spec.etag, spec.ranges = failStatus, "", false
	}
	if zipped {
		spec.bodyPrefix = gzipString(spec.bodyPrefix)
		w.Header().Set("Content-Encoding", "gzip")
	}
	spec.size += int64(len(spec.bodyPrefix))
	spec.body = &patternReader{size: spec.size - int64(len(spec.bodyPrefix))}
	spec.send(w, r)
}

func gzipString(text string) string {
	var b strings.Builder
	z := gzip.NewWriter(&b)
	_, _ = io.WriteString(z, text) // a strings.Builder cannot fail
	_ = z.Close()
	return b.String()
}

func (spec *responseSpec) send(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	if len(spec.interimFields) > 0 {
		for _, f := range spec.interimFields {
			h.Add(f.name, f.value)
		}
		w.WriteHeader(spec.interimStatus)
		for _, f := range spec.interimFields {
			h.Del(f.name)
		}
	}
	if !wait(r, spec.delay) {
		return
	}
	h.Set("Content-Type", "text/plain; charset=utf-8")
	if spec.bodyPrefix == "" {
		h.Set("Content-Type", "application/octet-stream")
	}
	if spec.etag != "" {
		h.Set("ETag", spec.etag)
	}
	overridden := map[string]bool{}
	for _, f := range spec.fields {
		if key := http.CanonicalHeaderKey(f.name); !overridden[key] {
			overridden[key] = true
			h.Del(key) // headers from the URL replace the defaults
		}
		h.Add(f.name, f.value)
	}
	switch {
	case spec.ranges && spec.status == 200:
		http.ServeContent(w, r, "", time.Time{}, &patternReader{size: spec.size})
	case matchesETag(r, h.Get("ETag")) && spec.status == 200:
		w.WriteHeader(http.StatusNotModified)
	default:
		spec.sendBody(w, r)
	}
}

// matchesETag reports whether If-None-Match matches etag, by weak comparison (RFC 9110 13.1.2).
func matchesETag(r *http.Request, etag string) bool {
	if etag == "" || r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	for _, line := range r.Header.Values("If-None-Match") {
		for candidate := range strings.SplitSeq(line, ",") {
			candidate = strings.TrimSpace(candidate)
			if candidate == "*" || strings.TrimPrefix(candidate, "W/") == strings.TrimPrefix(etag, "W/") {
				return true
			}
		}
	}
	return false
}

func (spec *responseSpec) sendBody(w http.ResponseWriter, r *http.Request) {
	if spec.status == http.StatusNoContent || spec.status == http.StatusNotModified {
		w.WriteHeader(spec.status)
		return
	}
	h := w.Header()
	for _, f := range spec.trailers {
		h.Add("Trailer", f.name)
	}
	if !spec.chunked && len(spec.trailers) == 0 {
		h.Set("Content-Length", strconv.FormatInt(spec.size, 10))
	}
	w.WriteHeader(spec.status)
	flush := http.NewResponseController(w).Flush
	if flush() != nil || r.Method == http.MethodHead {
		return
	}
	rest := spec.size
	if spec.truncateAfter >= 0 {
		rest = min(rest, spec.truncateAfter)
	}
	body := io.LimitReader(io.MultiReader(strings.NewReader(spec.bodyPrefix), spec.body), rest)
	chunkSize := (spec.size + int64(spec.chunks) - 1) / int64(spec.chunks)
	for sent := int64(0); sent < rest; {
		if sent > 0 && !wait(r, spec.chunkDelay) {
			return
		}
		n, err := io.CopyN(w, body, min(chunkSize, rest-sent))
		if err != nil || flush() != nil {
			return
		}
		sent += n
	}
	if spec.truncateAfter >= 0 {
		abort(w, spec.abortWithRST)
	}
	for _, f := range spec.trailers {
		h.Add(f.name, f.value)
	}
}

// abort ends the response with an error that the client can see. Over HTTP/1.1 it closes the
// connection, with RST if reset is set. Over HTTP/2 it resets the stream.
func abort(w http.ResponseWriter, reset bool) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	if reset {
		resetOnClose(conn)
	}
	conn.Close()
	panic(http.ErrAbortHandler)
}

// resetOnClose makes conn.Close send RST instead of FIN.
func resetOnClose(conn net.Conn) {
	if outer, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = outer.NetConn()
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		tcp.SetLinger(0)
	}
}
