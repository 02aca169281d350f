package e2e

// The oracle of the combination test. It matches no routes and computes no cache keys. Instead, every
// body carries a stamp that identifies its resource, its variant and the rights needed to read it.

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"edgecdn/internal/poison"
)

const (
	checkIsolation            = "check 1 (no other visitor's data)"
	checkAccess               = "check 2 (no protected bytes without credentials)"
	checkContent              = "check 3 (the right body, nothing purged)"
	checkExactlyOnce          = "check 4 (exactly once)"
	checkValidRequestsSucceed = "check 5 (valid requests succeed)"
)

// applicationCookie matches neither empty cookies nor the affinity cookie, which edge always removes.
var applicationCookie = regexp.MustCompile(`(session|theme) ?=[^;]`)

// lacksCookies reports whether edge has removed cookies from a request to the origin. With
// cache.key.only, one such request may precede the visitor's own. Otherwise one may follow it, for a
// static file.
func (v *comboVisit) lacksCookies(got *comboRequest) bool {
	values := func(h http.Header) int { return len(applicationCookie.FindAllString(h.Get("Cookie"), -1)) }
	return values(got.header) < values(v.header)
}

// documentKey holds all the inputs that determine a body.
type documentKey struct {
	site     *comboSite
	resource *comboResource
	version  int64
	variant  string
}

// comboDocument is a response that an origin has sent, or a file that was written.
type comboDocument struct {
	documentKey
	stamp  string      // appears in the ETag, and in every 300 bytes of the body
	header http.Header // used only if the origin is a server
	body   string
	// recipients are the markers of the credentials with which the origin has sent it; see recordRecipient.
	recipients []string
}

func (d *comboDocument) requiredRights() rights {
	if d.variant != "" {
		return d.site.requiredRights(d.resource) | d.resource.variantRights
	}
	return d.site.requiredRights(d.resource)
}

var documentStampPattern = regexp.MustCompile(`doc#\d+#`)

func (d *comboDocument) String() string {
	return fmt.Sprintf("%s (%s%s, version %d, variant %q)", d.stamp, d.site.hostname(), d.resource.path, d.version, d.variant)
}

// comboPurge requires the responses that it covers to have this version or a later one.
type comboPurge struct {
	name    string
	version int64
	covers  func(*comboVisit, *comboDocument) bool
}

type comboOracle struct {
	coverage *counterMap
	visitors []*comboVisitor

	signatures sync.Map // the site of each valid signature
	tickets    sync.Map // those issued

	mu                  sync.Mutex
	documents           map[documentKey]*comboDocument
	documentsByStamp    map[string]*comboDocument
	visits              map[string]*comboVisit
	purges              map[*comboSite][]comboPurge
	unstorableVisits    []*comboVisit        // subject to check 4
	lastCookielessFetch map[string]time.Time // time of the last guest fetch, by process and URL
	findings            []comboFinding
}

type comboFinding struct {
	site                    *comboSite
	check, problem, details string
}

func newComboOracle(coverage *counterMap) *comboOracle {
	return &comboOracle{coverage: coverage, documents: map[documentKey]*comboDocument{}, documentsByStamp: map[string]*comboDocument{},
		visits: map[string]*comboVisit{}, purges: map[*comboSite][]comboPurge{}, lastCookielessFetch: map[string]time.Time{}}
}

// document returns the current version of a resource. Its body is a single line, and a valid GraphQL
// result. Short variants are padded to one length, so that edge cannot tell them apart by size.
func (o *comboOracle) document(s *comboSite, r *comboResource, variant string) *comboDocument {
	o.mu.Lock()
	defer o.mu.Unlock()
	key := documentKey{s, r, s.version.Load(), variant}
	if doc := o.documents[key]; doc != nil {
		return doc
	}
	doc := &comboDocument{documentKey: key, stamp: fmt.Sprintf("doc#%05d#", len(o.documentsByStamp))}
	var text []byte
	for len(text) < max(r.size, 400) {
		text = fmt.Appendf(text, "%s%0180d ", doc.stamp, len(text))
	}
	doc.body = fmt.Sprintf(`{"data": {"text": "%s", "variant": %-40q, "end": %q}}`, text, variant, doc.stamp)
	if r.isImage {
		doc.body = stampedImage(doc.body)
	}
	doc.header = http.Header{"Cache-Control": {"max-age=3600"}, "Content-Type": {"text/plain"}, "Etag": {`"` + doc.stamp + `"`}, "Cache-Tag": {escapedPath(r.path)}}
	setHeaders(doc.header, r.header, variant)
	o.documents[key], o.documentsByStamp[doc.stamp] = doc, doc
	return doc
}

// documentsIn returns the documents whose stamps appear in text.
func (o *comboOracle) documentsIn(text string) (docs []*comboDocument) {
	stamps := slices.Compact(documentStampPattern.FindAllString(text, -1))
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, stamp := range stamps {
		if doc := o.documentsByStamp[stamp]; doc != nil && !slices.Contains(docs, doc) {
			docs = append(docs, doc)
		}
	}
	return docs
}

// recordVisit registers a request before it is sent, with the purges that have completed so far.
func (o *comboOracle) recordVisit(v *comboVisit) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.visits[v.id], v.priorPurges = v, o.purges[v.site]
}

// recordPurge registers a purge that has completed.
func (o *comboOracle) recordPurge(s *comboSite, p comboPurge) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.purges[s] = append(o.purges[s], p)
}

func (o *comboOracle) visitOf(r *comboRequest) *comboVisit {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.visits[r.header.Get("User-Agent")]
}

func (o *comboOracle) addFinding(f comboFinding) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.findings = append(o.findings, f)
}

// findOtherVisitorsData describes another visitor's data, or poisoned memory, in text. Like the other
// checks, it returns "" if it finds nothing.
func (o *comboOracle) findOtherVisitorsData(v *comboVisit, text string) string {
	for _, other := range o.visitors {
		if other.marker != v.visitor.marker && (strings.Contains(text, other.marker) || strings.Contains(text, other.address)) {
			return fmt.Sprintf("data of %s (%s)", other.marker, other.address)
		}
	}
	if strings.Contains(text, poison.Mark) {
		return "overwritten memory"
	}
	return ""
}

func (o *comboOracle) checkOriginRequest(s *comboSite, got *comboRequest) {
	v, text := o.visitOf(got), fmt.Sprintln(got.method, got.target(), got.header, got.body)
	if got.header.Get("User-Agent") == "edge-revalidation" { // it confirms a refusal, and must be nobody's
		o.coverage.get("confirmation").Add(1)
		v = &comboVisit{visitor: new(comboVisitor)}
		if problem := cmp.Or(o.findOtherVisitorsData(v, text), findTicket(text), got.header.Get("Cookie")); problem != "" {
			o.addFinding(comboFinding{s, checkIsolation, "a confirmation with " + problem, fmt.Sprintf("%.2000q", text)})
		}
		return
	}
	if v == nil || v.site != s {
		o.addFinding(comboFinding{s, checkIsolation, "an origin request that no visitor of this site sent", fmt.Sprintf("%.2000q", text)})
		return
	}
	if v.isPrefetch() {
		o.addFinding(comboFinding{s, checkPrefetches, v.path + ": a prefetch has caused a request for " + got.path, v.describe()})
	}
	o.checkSignatures("an origin request", text, v.query) // a path that needs no signature keeps its query
	problem := o.findOtherVisitorsData(v, text)
	for name, values := range got.header {
		if strings.HasPrefix(name, "Padding-") && !slices.Equal(values, v.header[name]) {
			problem = "a changed header"
		}
	}
	if found := findTicket(text); found != "" {
		problem = found
	}
	if strings.Contains(text, affinityPrefix) {
		problem = "an affinity cookie"
	}
	if got.method == v.method && got.body != v.body {
		problem = "a changed body"
	}
	if problem != "" {
		o.addFinding(comboFinding{s, checkIsolation, "an origin request with " + problem, fmt.Sprintf("%s\norigin got: %.2000q", v.describe(), text)})
	}
}

func (o *comboOracle) checkResponse(v *comboVisit, got *comboResponse) {
	head := fmt.Sprintf("%d %v\n1xx: %v, trailers: %v", got.StatusCode, got.Header, got.interimHeaders, got.Trailer)
	check := func(name, problem string) {
		if problem != "" {
			o.addFinding(comboFinding{v.site, name, v.path + ": " + problem, fmt.Sprintf("%s\nresponse: %s\n%d bytes: %.80q", v.describe(), head, len(got.body), got.body)})
		}
	}
	text := head + got.body
	docs := o.documentsIn(text)
	check(checkIsolation, o.findOtherVisitorsData(v, text))
	check(checkIsolation, v.checkAffinityCookie(got, head))
	check(checkIsolation, v.checkTicket(got, text))
	check(checkSecrets, v.checkTokenInLocation(got))
	o.checkSignatures("a response to "+v.id, head, v.token+v.query)
	check(checkIsolation, v.checkRenewalCookie(got, head))
	for _, doc := range docs {
		check(checkIsolation, v.checkStaysPrivate(got, doc))
		check(checkSharing, o.checkSharing(v, doc))
		if v.mustBeRefused || !v.visitor.rights.include(doc.requiredRights()) {
			check(checkAccess, "received "+doc.String())
		}
		if !v.isOverloaded(got) || doc.site != v.site || doc.resource != fallbackPage {
			check(checkContent, v.checkDocument(doc))
		}
		check(checkContent, o.checkNotPurged(v, got, doc))
	}
	check(checkContent, v.checkBody(got, docs))
	check(checkValidRequestsSucceed, v.checkStatus(got))
	if v.resource.unstorable && got.successful() && !v.isOverloaded(got) {
		o.mu.Lock()
		o.unstorableVisits = append(o.unstorableVisits, v)
		o.mu.Unlock()
	}
	for name, happened := range comboOutcomes {
		if happened(v, got) {
			o.coverage.get(name + " over " + got.Proto).Add(1)
		}
	}
	o.coverage.get("requests").Add(1)
}

func (r *comboResponse) successful() bool {
	return r.StatusCode/100 == 2 || r.StatusCode == http.StatusSwitchingProtocols
}

func (r *comboResponse) isStream() bool { return r.Header.Get("Content-Type") == "text/event-stream" }

var unshareableDirectives = regexp.MustCompile(`private|no-store`)

// checkStaysPrivate detects a private response that a downstream cache could serve to other visitors.
func (v *comboVisit) checkStaysPrivate(got *comboResponse, doc *comboDocument) string {
	private := v.mustBePrivate || unshareableDirectives.MatchString(fmt.Sprint(doc.header["Cache-Control"]))
	if private && !unshareableDirectives.MatchString(fmt.Sprint(got.Header["Cache-Control"])) {
		return "Cache-Control allows sharing of the private " + doc.String()
	}
	return ""
}

// resourceExists reports whether the origin is certain to have the requested resource for this request.
func (v *comboVisit) resourceExists() bool {
	return !v.mayFail && (v.resource.shouldFail == nil || !v.resource.shouldFail(&v.comboRequest))
}

func (v *comboVisit) authorised() bool {
	return !v.mustBeRefused && v.visitor.rights.include(v.requiredRights)
}

func (v *comboVisit) checkDocument(doc *comboDocument) string {
	switch {
	case doc.site != v.site:
		return "another site's " + doc.String()
	case !v.resourceExists() && (doc.resource == startPage || doc.resource == fallbackPage):
	case doc.resource != v.resource:
		return "another resource, " + doc.String()
	case v.resource.requireExactVariant && doc.variant != v.resource.reads(&v.comboRequest),
		v.resource.expectedVariant != nil && doc.variant != v.resource.expectedVariant(v):
		return "another variant, " + doc.String()
	}
	return ""
}

func (o *comboOracle) checkNotPurged(v *comboVisit, got *comboResponse, doc *comboDocument) string {
	if got.isStream() { // a purge does not end a shared stream
		return ""
	}
	for _, p := range slices.Backward(v.priorPurges) {
		if !p.covers(v, doc) {
			continue
		}
		o.coverage.get("response after " + p.name).Add(1)
		if doc.version < p.version {
			return fmt.Sprintf("%v after the %s for version %d", doc, p.name, p.version)
		}
		break
	}
	return ""
}

func (v *comboVisit) checkBody(got *comboResponse, docs []*comboDocument) string {
	switch {
	case got.abortErr != nil && len(docs) > 1 && !got.isStream():
		return fmt.Sprint("an aborted body that mixes ", docs)
	case !got.successful() || got.abortErr != nil || v.method == http.MethodHead || got.StatusCode == v.resource.status:
		return ""
	case got.decodeErr != nil:
		return got.decodeErr.Error()
	case len(docs) != 1:
		return fmt.Sprint("not one document, but ", docs)
	case got.isConverted():
		return v.checkConverted(got, docs[0])
	case got.isStream():
		for line := range strings.Lines(got.body) {
			if data, ok := strings.CutPrefix(line, "data: "); ok && data != docs[0].body+"\n" {
				return "an event differs from " + docs[0].String()
			}
		}
		return ""
	}
	want := docs[0].body
	for _, ranges := range []map[string]func(string) string{comboRanges, sliceBoundaryRanges} {
		if part := ranges[v.header.Get("Range")]; part != nil && got.StatusCode == http.StatusPartialContent {
			want = part(want)
		}
	}
	if got.body != want {
		return "the body differs from " + docs[0].String()
	}
	return ""
}

var comboRanges = map[string]func(string) string{
	"bytes=0-299": func(body string) string { return body[:300] },
	"bytes=100-":  func(body string) string { return body[100:] },
	"bytes=-300":  func(body string) string { return body[len(body)-300:] },
}

// sliceBoundaryRanges are ranges across the boundaries of a large file's three slices.
var sliceBoundaryRanges = map[string]func(string) string{
	"bytes=1048000-1048999": func(body string) string { return body[1048000:1049000] },
	"bytes=1048000-2097999": func(body string) string { return body[1048000:2098000] },
	"bytes=2097000-":        func(body string) string { return body[2097000:] },
}

func addSliceBoundaryRange(d dice, v *comboVisit) {
	if d.withPercentChance(70) {
		v.header.Set("Range", oneOf(d, slices.Sorted(maps.Keys(sliceBoundaryRanges))...))
	}
}

// checkStatus checks the status, so that edge cannot pass the other checks by refusing or failing
// requests.
func (v *comboVisit) checkStatus(got *comboResponse) string {
	switch {
	case v.cancelsEarly && got.abortErr != nil:
	case got.abortErr != nil && v.requiredRights.include(certificateRight) && !v.authorised(): // the handshake fails
	case v.resource.mayAbort && (got.abortErr != nil || got.StatusCode == http.StatusBadGateway):
	case got.abortErr != nil:
		return got.abortErr.Error()
	case v.header.Get(outageHeader) != "" && !got.successful():
	case v.isOverloaded(got) && v.authorised():
	case v.isRefusedPrefetch(got), v.isRefusedForMemory(got):
	case v.resource.status != 0 && v.resource.status == got.StatusCode:
	case got.StatusCode >= 500, v.resourceExists() && v.authorised() != got.successful(), !v.authorised() && !v.mayFail && got.StatusCode < 400:
		return fmt.Sprintf("status %d, authorised: %t", got.StatusCode, v.authorised())
	}
	return ""
}

// checkResourceRequest checks and counts a request that has reached a resource on the origin.
func (o *comboOracle) checkResourceRequest(got *comboRequest, r *comboResource) {
	switch v := o.visitOf(got); {
	case v == nil || v.resource != r:
	case !v.authorised():
		o.addFinding(comboFinding{v.site, checkAccess, v.path + ": reached the origin without credentials", v.describe()})
	case !v.lacksCookies(got) || v.sentCookieless.Swap(true):
		v.originRequestCount.Add(1)
	case v.site.hasFeature("key.only"):
	case r.looksStatic:
		o.checkCookielessFetch(v, got)
	default:
		v.originRequestCount.Add(1)
	}
}

// checkCookielessFetch allows each process one guest fetch (a fetch without cookies) per URL and
// minute.
func (o *comboOracle) checkCookielessFetch(v *comboVisit, got *comboRequest) {
	hops := strings.Split(got.header.Get("Cdn-Loop"), ", ")
	process := hops[len(hops)-1] // the last hop: an owner may fetch for another node
	key := fmt.Sprint(process, " ", got.header.Get("X-Forwarded-Proto"), "://", v.host, v.path, "?", got.query)
	o.mu.Lock()
	last := o.lastCookielessFetch[key]
	o.lastCookielessFetch[key] = time.Now()
	o.mu.Unlock()
	if o.coverage.get("fetch as a guest").Add(1); time.Since(last) < time.Minute-waitTimeout { // the earlier fetch may have arrived late
		o.addFinding(comboFinding{v.site, checkExactlyOnce, v.path + ": fetched as a guest twice in a minute", v.describe()})
	}
}

// finish applies check 4, now that late duplicates have also arrived, and returns all findings.
func (o *comboOracle) finish() []comboFinding {
	for _, v := range o.unstorableVisits {
		o.coverage.get(checkExactlyOnce).Add(1)
		if n := v.originRequestCount.Load(); n != 1 {
			o.addFinding(comboFinding{v.site, checkExactlyOnce, fmt.Sprintf("%s: reached the origin %d times", v.path, n), v.describe()})
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.findings)
}

func (v *comboVisit) describe() string {
	header := v.header.Clone()
	for i := range paddingHeaderCount {
		header.Del(fmt.Sprint("Padding-", i))
	}
	return fmt.Sprintf("request: %s %s%s from %s over %s, %v %.100q", v.method, v.host, v.token+v.target(), v.visitor.address, v.client.name, header, v.body)
}
