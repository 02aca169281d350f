package cache

// fallback.go replaces an origin's failure or error response with the answer of another
// origin or with a page. A 4xx is replaced within forward, so the result is cached like any
// response. Failures and 5xx are replaced only if nothing stale may be sent, and the result
// is not stored.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"edgecdn/internal/discarded"
	"edgecdn/route"
)

// discardMax is how much of an unwanted body is read to keep its connection.
const discardMax = 16 << 10

func discard(resp *http.Response) {
	_, _ = io.CopyN(io.Discard, resp.Body, discardMax) // a failure only costs the connection
	_ = resp.Body.Close()
}

// repeatable reports whether q is a plain GET or HEAD.
func (q *originRequest) repeatable() bool {
	r := q.request
	_, upgrade := fieldValue(q.fields, "upgrade")
	return !upgrade && (r.Body == nil || r.Body == http.NoBody) && (r.Method == http.MethodGet || r.Method == http.MethodHead)
}

// withoutScratch is called before q may be sent twice: scratch memory serves one request.
func (q *originRequest) withoutScratch() {
	if q.scratch != nil {
		*q.scratch, q.scratch = nil, nil
	}
}

// forwardChain is forward for a route with fallbacks. It leaves the origin that was asked
// last in q.origin.
func (c *Cache) forwardChain(q *originRequest) (*http.Response, []Field, error) {
	rt := q.route
	turnTo := func(origin string) {
		q.origin, q.target = origin, rt.TargetAt(origin, q.clientTarget)
		if q.graphQL != nil {
			q.graphQL.restore(q)
		}
	}
	if !q.repeatable() {
		// This can be sent only once, so it skips the files and goes to the application.
		i := slices.IndexFunc(rt.Fallbacks, func(origin string) bool { return c.readOnly == nil || !c.readOnly(origin) })
		if i >= 0 && q.origin == rt.Origin && rt.FallsBack(http.StatusNotFound) {
			turnTo(rt.Fallbacks[i])
		}
		return c.forwardOnce(q)
	}
	q.withoutScratch()
	var skipped discarded.Headers
	for {
		resp, fields, err := c.forwardOnce(q)
		next := rt.NextOrigin(q.origin)
		if err != nil || next == "" || resp.StatusCode >= 500 || !rt.FallsBack(resp.StatusCode) {
			return resp, skipped.ApplyTo(fields), err
		}
		skipped.Add(fields)
		discard(resp)
		turnTo(next)
	}
}

// failing says whether a fetch brought no answer, or a 5xx that the route falls back on.
func failing(rt *route.Route, resp *http.Response, err error) bool {
	return err != nil || resp.StatusCode >= 500 && rt.FallsBack(resp.StatusCode)
}

// askFallbacks returns the first answer of the origins after the failed one, and who gave it.
func (c *Cache) askFallbacks(ctx context.Context, r *Request, failed string, asIs bool, early func(int, []Field)) (*http.Response, []Field, string) {
	for next := r.Route.NextOrigin(failed); next != "" && ctx.Err() == nil; {
		out := c.outgoingTo(ctx, r, asIs, next)
		out.early = early
		resp, fields, err := c.forward(&out)
		if !failing(r.Route, resp, err) {
			return resp, fields, out.origin
		}
		if err == nil {
			_ = resp.Body.Close() // nothing in it is wanted
			err = errors.New("status " + strconv.Itoa(resp.StatusCode))
		}
		c.stats.FallbackErrors.Add(1)
		c.log.Warn("cache: the fallback fails, too", "host", r.Host, "origin", out.origin, "err", err)
		next = r.Route.NextOrigin(out.origin)
	}
	return nil, nil, ""
}

// fallBack asks the route's further origins if origin has failed with resp or err. It
// returns nil where that is no help: what failed first is told then. proxy is what
// Proxy-Status says of it.
func (c *Cache) fallBack(ctx context.Context, r *Request, origin string, asIs bool, early func(int, []Field), resp *http.Response, err error) (stand *http.Response, fields []Field, proxy string) {
	if !failing(r.Route, resp, err) || r.HasBody || r.Method != http.MethodGet && r.Method != http.MethodHead {
		return nil, nil, ""
	}
	stand, fields, fallback := c.askFallbacks(ctx, r, origin, asIs, early)
	if stand == nil {
		return nil, nil, ""
	}
	proxy = c.name
	if err == nil {
		proxy += "; received-status=" + strconv.Itoa(resp.StatusCode)
		_ = resp.Body.Close() // nothing in it is wanted
		err = errors.New("status " + strconv.Itoa(resp.StatusCode))
	} else if token := errorToken(err); token != "" {
		proxy += "; error=" + token
	}
	c.stats.Fallbacks.Add(1)
	c.log.Warn("cache: fetch failed, answered by the fallback", "host", r.Host, "origin", origin, "fallback", fallback, "err", err)
	return stand, fields, proxy + "; next-hop=" + quoteForwarded(fallback) // a token, or quoted (RFC 9209 2.1.2)
}

func errorToken(err error) string {
	var failed originError
	if errors.As(err, &failed) {
		token, _ := failed.ProxyError()
		return token
	}
	return ""
}

// failingFetch says whether a fill has fetched nothing, or a 5xx.
func failingFetch(resp *fetched, err error) bool { return err != nil || resp.StatusCode >= 500 }

// fallBack is that of a fill; true: it has an answer, for its first client alone.
func (f *fill) fallBack(resp *fetched, err error) bool {
	if p := f.prior(); p != nil && p.usableOnError(time.Now().UnixNano()) && (err != nil || serverError(resp.status)) {
		return false // stale comes first
	}
	var first *http.Response
	if resp != nil {
		first = resp.Response
	}
	c, sent := f.cache, time.Now()
	stand, fields, proxy := c.fallBack(f.ctx, f.request, f.origin, false, f.addEarly, first, err)
	if stand == nil {
		return false
	}
	f.proxy, f.fwdStatus, f.slice = proxy, stand.StatusCode, nil
	f.passOn(&fetched{stand, c.receive(f.request, stand, fields, sent)}, detailFallback)
	return true
}

// detailFallback is what Cache-Status says of answers of another origin, detailPage
// of the route's page.
const (
	detailFallback = "fallback"
	detailPage     = "error-page"
)

// sendPage answers with the route's page; false where there is none.
func (x *exchange) sendPage(status int, token string, more ...Field) bool {
	page, ok := x.r.Route.OutagePage(status)
	if !ok {
		return false
	}
	status = cmp.Or(page.Status, status)
	proxy := x.cache.name
	if token != "" {
		proxy += "; error=" + token
	}
	x.cache.stats.Pages.Add(1)
	x.r.Outcome.Detail = detailPage
	x.writeHeader(status, ApplyRules(append([]Field{
		{"content-type", page.Type},
		{"content-length", strconv.Itoa(len(page.Body))},
		{"cache-control", "no-store"},
		{"date", httpDate(time.Now())},
		{"proxy-status", proxy},
		x.cache.statusField(x.r),
	}, more...), x.r))
	if x.r.Method != http.MethodHead {
		x.writeAll([]byte(page.Body))
	}
	return true
}

// withPage replaces the body of an error response if the route has a page for its status.
// Fields that do not describe the body stay: Retry-After, WWW-Authenticate, Cache-Control.
func (c *Cache) withPage(r *Request, resp *http.Response, fields []Field) (*http.Response, []Field) {
	page, ok := r.Route.PageFor(resp.StatusCode)
	if !ok {
		return resp, fields
	}
	c.stats.Pages.Add(1)
	fields = slices.DeleteFunc(slices.Clone(fields), func(f Field) bool {
		return describesBytes(f.Name) || f.Name == "last-modified" || strings.HasPrefix(f.Name, "content-") && f.Name != "content-range"
	})
	fields = append(fields, Field{"content-type", page.Type})
	status := resp.StatusCode
	if page.Status != 0 && !unsafeMethod(r.Method) { // a failed write must not look like a success
		if status = page.Status; resp.StatusCode >= 500 {
			fields = setField(fields, "cache-control", "no-store")
		}
	}
	sortFields(fields)
	_ = resp.Body.Close() // replaced
	return &http.Response{StatusCode: status, ContentLength: int64(len(page.Body)), Body: io.NopCloser(strings.NewReader(page.Body))}, fields
}
