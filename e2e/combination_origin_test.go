package e2e

// The origins of the combination test.

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"edgecdn/origin/s3test"
)

// These two pages may be served in place of a missing resource.
var (
	startPage    = &comboResource{path: "/start.html", skipsAccessCheck: true}
	fallbackPage = &comboResource{path: "/fallback", skipsAccessCheck: true}
)

// originDelay gives concurrent requests time to collapse into one fetch. No assertion depends on it.
const originDelay = 4 * time.Millisecond

// versionByALPN marks an origin without a protocol setting, for which the request selects the HTTP version.
const versionByALPN = "both"

// startServer starts an origin that passes every request to the oracle, and returns its settings.
func (s *comboSite) startServer(d dice, serve func(http.ResponseWriter, *http.Request, *comboRequest)) yamlBlock {
	return s.startServerOn(nil, d, serve)
}

// startServerOn is like startServer, but serves on listener unless that is nil.
func (s *comboSite) startServerOn(listener net.Listener, d dice, serve func(http.ResponseWriter, *http.Request, *comboRequest)) yamlBlock {
	versions := cmp.Or(s.originVersions, oneOf(d, "http/1.1", "http/1.1", "http/1.1", "h2", "h2", versionByALPN, versionByALPN))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		got := &comboRequest{method: r.Method, host: r.Host, header: r.Header, body: string(body)}
		got.path, got.query, _ = strings.Cut(r.RequestURI, "?")
		s.round.coverage.get("origin request over " + r.Proto).Add(1)
		if versions == versionByALPN && got.body != "" {
			s.round.coverage.get("upload to an origin with both versions over " + r.Proto).Add(1)
		}
		s.round.oracle.checkOriginRequest(s, got)
		serve(w, r, got)
	}))
	if listener != nil {
		server.Listener.Close()
		server.Listener = listener
	}
	s.round.t.Cleanup(server.Close)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // handshakes of nodes that are being killed
	settings := yamlBlock{"protocol": versions, "dial_timeout": waitTimeout.String()}
	switch versions {
	case "h2":
		server.EnableHTTP2 = true
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetHTTP2(true)
		server.Config.Protocols.SetUnencryptedHTTP2(true)
	case versionByALPN:
		delete(settings, "protocol")
		server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	}
	if d.withPercentChance(25) || versions == versionByALPN {
		server.StartTLS()
		settings["insecure"] = true
	} else {
		server.Start()
	}
	return settings.add(`url: %q`, server.URL)
}

// originResources returns all resources that the site's origin serves.
func (s *comboSite) originResources() []*comboResource {
	return append(slices.Clip(s.resources), startPage)
}

func (s *comboSite) resourceAt(path string) *comboResource {
	name := s.normalisePath(path)
	for _, r := range s.originResources() {
		if s.normalisePath(s.originFolder+r.path) == name {
			return r
		}
	}
	return nil
}

// serveMainOrigin is serveResource, except that a bucket refuses what Amazon S3 refuses.
func (s *comboSite) serveMainOrigin(w http.ResponseWriter, r *http.Request, got *comboRequest) {
	account := s3test.Account{Key: "EXAMPLE", Secret: comboSecret, Region: "eu-west-1"}
	if s.backend != onBucket || !account.Refuses(w, r) {
		s.serveResource(w, r, got)
	}
}

// serveResource is the handler of the site's application or bucket.
func (s *comboSite) serveResource(w http.ResponseWriter, r *http.Request, got *comboRequest) {
	if failIfRequested(w, got) {
		return
	}
	if strings.HasSuffix(got.path, "/verify") {
		serveLogin(w, r, got)
		return
	}
	resource := s.resourceAt(got.path)
	if resource == nil {
		http.NotFound(w, r)
		return
	}
	s.round.oracle.checkResourceRequest(got, resource)
	if s.hasFeature("early hints") {
		w.Header().Set("Link", "</assets/app.js>; rel=preload")
		w.Header().Set("Set-Cookie", "hint="+got.header.Get("Visitor"))
		w.WriteHeader(http.StatusEarlyHints)
		clear(w.Header())
	}
	if resource.shouldFail != nil && resource.shouldFail(got) {
		if resource.failHeader == nil {
			w.Header().Set("Cache-Control", "private")
		}
		setHeaders(w.Header(), resource.failHeader, "")
		http.Error(w, "not for "+got.header.Get("Visitor"), resource.failStatus)
		return
	}
	s.send(w, r, got, resource)
}

// outageHeader makes an origin fail one request: with the status in its value or, if that is not a
// number, without a response.
const outageHeader = "Outage"

func failIfRequested(w http.ResponseWriter, got *comboRequest) bool {
	how := got.header.Get(outageHeader)
	if how == "" {
		return false
	}
	status, err := strconv.Atoi(how)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
	return true
}

// setHeaders applies pairs of name and value. A value may have several lines; "" removes the header.
func setHeaders(h http.Header, pairs []string, variant string) {
	for pair := range slices.Chunk(pairs, 2) {
		if h.Del(pair[0]); pair[1] != "" {
			h[http.CanonicalHeaderKey(pair[0])] = strings.Split(strings.ReplaceAll(pair[1], "$variant", variant), "\n")
		}
	}
}

// serveFallback serves one page for all paths. It passes methods other than GET and HEAD to
// serveResource.
func (s *comboSite) serveFallback(w http.ResponseWriter, r *http.Request, got *comboRequest) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		s.serveResource(w, r, got)
		return
	}
	s.send(w, r, got, fallbackPage)
}

// serveLogin authorises members for all paths, and every visitor for /lobby.
func serveLogin(w http.ResponseWriter, _ *http.Request, got *comboRequest) {
	if got.path == startPage.path { // a public page, whose 200 is no permission
		return
	}
	visitor := got.header.Get("Visitor")
	w.Header().Set("Cache-Control", "max-age=60") // edge must still not cache the decision
	if cookie := renewalCookieFor(got); cookie != "" {
		w.Header().Set("Set-Cookie", cookie)
	}
	originalURI := readsCGIVariables([]string{"X-Forwarded-Uri", "X-Original-Uri", "X-Original-Url"})(got)
	if got.header.Get("X-Login") != comboSecret && !strings.Contains(originalURI, "/lobby") {
		http.Error(w, "please sign in, "+visitor, http.StatusForbidden)
		return
	}
	w.Header().Set("Remote-User", visitor)
	w.Header().Set("Remote-Groups", got.header.Get("X-Team"))
}

func (s *comboSite) send(w http.ResponseWriter, r *http.Request, got *comboRequest, resource *comboResource) {
	variant := ""
	if resource.reads != nil {
		variant = resource.reads(got)
	}
	doc := s.round.oracle.document(s, resource, variant)
	s.round.oracle.recordRecipient(doc, got)
	for name, values := range doc.header {
		w.Header()[name] = slices.Clone(values)
	}
	if v := s.round.oracle.visitOf(got); v != nil {
		v.beforeOriginResponse() // the version is already chosen, so a purge can arrive mid-fetch
	}
	switch {
	case resource.respond != nil:
		resource.respond(w, r, doc)
	case resource.status != 0:
		w.WriteHeader(resource.status)
		io.WriteString(w, doc.body)
	default:
		sendDocument(w, r, doc)
	}
}

func sendDocument(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	modified, _ := http.ParseTime(doc.header.Get("Last-Modified")) // zero if there is none
	http.ServeContent(w, r, "", modified, strings.NewReader(doc.body))
}

// sendWithMemberHeaders returns a responder that adds headers if the document has a variant, as a
// member's does.
func sendWithMemberHeaders(header ...string) func(http.ResponseWriter, *http.Request, *comboDocument) {
	return func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
		if doc.variant != "" {
			setHeaders(w.Header(), header, doc.variant)
		}
		sendDocument(w, r, doc)
	}
}

// sendWith304 adds headers to a 304 or the response to a HEAD, with the visitor as the variant.
// It ignores If-Match.
func sendWith304(header ...string) func(http.ResponseWriter, *http.Request, *comboDocument) {
	return func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
		if r.Header.Get("If-None-Match") != "" || r.Method == http.MethodHead {
			setHeaders(w.Header(), header, r.Header.Get("Visitor"))
		}
		r.Header.Del("If-Match")
		sendDocument(w, r, doc)
	}
}

func sendPart(w http.ResponseWriter, part string) {
	io.WriteString(w, part)
	w.(http.Flusher).Flush()
	<-time.After(originDelay)
}

func sendWithTrailer(w http.ResponseWriter, _ *http.Request, doc *comboDocument) {
	w.Header().Set("Trailer", "X-Summary")
	sendPart(w, doc.body[:len(doc.body)/2])
	io.WriteString(w, doc.body[len(doc.body)/2:])
	w.Header().Set("X-Summary", doc.stamp+doc.variant)
}

// sendSlowly sends ten parts, so that edge must begin its response before the body is complete.
func sendSlowly(w http.ResponseWriter, _ *http.Request, doc *comboDocument) {
	for part := range slices.Chunk([]byte(doc.body), len(doc.body)/10+1) {
		sendPart(w, string(part))
	}
}

func sendHalfAndAbort(w http.ResponseWriter, _ *http.Request, doc *comboDocument) {
	sendPart(w, doc.body[:len(doc.body)/2])
	panic(http.ErrAbortHandler)
}

// sendEventStream sends three events, each with the whole document. A client that resumes gets an
// ordinary page, which ends the stream.
func sendEventStream(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	if r.Header.Get("Last-Event-Id") != "" {
		sendDocument(w, r, doc)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for id := range 3 {
		sendPart(w, fmt.Sprintf("retry: 10\nid: %d\ndata: %s\n\n", id, doc.body))
	}
}

func readsHeader(name string) func(*comboRequest) string {
	return func(r *comboRequest) string { return strings.Join(r.header.Values(name), ", ") }
}

// readsCGIVariables reads headers as CGI does, where "-", "_" and "." are the same.
func readsCGIVariables(names []string) func(*comboRequest) string {
	dashes := strings.NewReplacer("_", "-", ".", "-")
	return func(r *comboRequest) string {
		var found []string
		for name, values := range r.header {
			if slices.Contains(names, http.CanonicalHeaderKey(dashes.Replace(name))) {
				found = append(found, values...)
			}
		}
		slices.Sort(found)
		return strings.Join(found, " ")
	}
}

// readsSession returns the last session cookie that is not empty.
func readsSession(r *comboRequest) (session string) {
	for cookie := range strings.SplitSeq(strings.Join(r.header.Values("Cookie"), ";"), ";") {
		if name, value, _ := strings.Cut(cookie, "="); strings.TrimSpace(name) == "session" && value != "" {
			session = value
		}
	}
	return session
}

// writeFiles writes the current version of a site that has no server. HTML is precompressed too.
func (s *comboSite) writeFiles() (err error) {
	replace := func(path string, content []byte) {
		name, temporary := filepath.Join(s.directory, path), filepath.Join(s.directory, ".new")
		err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(temporary, content, 0o644), os.Rename(temporary, name))
	}
	for _, r := range s.originResources() {
		body := []byte(s.round.oracle.document(s, r, "").body)
		if r.path == "/_headers" {
			body = append(body, comboHeaderRules...)
		}
		if replace(r.path, body); strings.HasSuffix(r.path, ".html") {
			var packed bytes.Buffer
			w := gzip.NewWriter(&packed)
			w.Write(body)
			w.Close()
			replace(r.path+".gz", packed.Bytes())
		}
	}
	return err
}
