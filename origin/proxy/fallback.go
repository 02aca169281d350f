package proxy

// fallback.go replaces an origin's failure or error response with another origin's response. A 4xx is
// replaced in followFallbacks, and the result is cached if the 4xx could be. Failures and 5xx are replaced
// only if no stale response may be sent, and the result is not stored.

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// discardMax is how much of an unwanted body is read to keep its connection.
const discardMax = 16 << 10

func discardResponse(resp *http.Response) {
	_, _ = io.CopyN(io.Discard, resp.Body, discardMax) // a failure only costs the connection
	_ = resp.Body.Close()
}

// isReplayable reports whether q is a plain GET or HEAD.
func (q *originRequest) isReplayable() bool {
	r := q.Request
	_, upgrade := message.Get(q.Fields, "upgrade")
	return !upgrade && (r.Body == nil || r.Body == http.NoBody) && (r.Method == http.MethodGet || r.Method == http.MethodHead)
}

// followFallbacks sends q, and moves on to the next origin after a 4xx that the route lists. It sets
// q.Origin to the last origin tried.
func (p *Proxy) followFallbacks(q *originRequest) (*http.Response, []message.Field, error) {
	rt := q.route
	switchTo := func(origin string) {
		q.Origin, q.Target = origin, q.From.OriginTarget(origin, q.clientTarget)
		q.restoreGraphQL()
	}
	if !q.isReplayable() {
		// This request can be sent only once, so skip the read-only origins and send it to the
		// application.
		i := slices.IndexFunc(rt.Fallbacks, func(origin string) bool {
			return !p.isReadOnly(origin) && rt.FallbackStatus(origin) == 0
		})
		if i >= 0 && q.Origin == rt.Origin && rt.FallsBack(http.StatusNotFound) {
			switchTo(rt.Fallbacks[i])
		}
		return p.callOrigin(q)
	}
	q.DropScratch()
	skipped := policy.NewDiscardedResponses(q.From)
	for {
		resp, fields, err := p.overrideStatus(q)
		next := rt.NextOrigin(q.Origin)
		if err != nil || next == "" || resp.StatusCode >= 500 || !rt.FallsBack(resp.StatusCode) {
			if _, tried := message.Get(fields, message.SourceField); err == nil && !tried && q.Origin != rt.Origin {
				path, _ := message.SplitTarget(q.Target)
				fields = append(fields, message.NewSource(path))
			}
			return resp, skipped.ApplyTo(fields), err
		}
		skipped.Add(resp.StatusCode, fields, p.isReadOnly(q.Origin), time.Now())
		discardResponse(resp)
		switchTo(next)
	}
}

// overrideStatus is callOrigin with fallback.status applied. The ranges and validators of
// an error page have nothing to do with those of the requested URL.
func (p *Proxy) overrideStatus(q *originRequest) (*http.Response, []message.Field, error) {
	status := q.route.FallbackStatus(q.Origin)
	if status == 0 {
		return p.callOrigin(q)
	}
	q.Fields = slices.DeleteFunc(slices.Clone(q.Fields), func(f message.Field) bool { return message.IsConditional(f.Name) })
	resp, fields, err := p.callOrigin(q)
	if err != nil || resp.StatusCode != http.StatusOK {
		return resp, fields, err
	}
	resp.StatusCode, q.isErrorPage = status, true
	fields = slices.DeleteFunc(fields, func(f message.Field) bool {
		return f.Name == "etag" || f.Name == "last-modified" || f.Name == "accept-ranges"
	})
	if status >= 500 {
		fields = message.Set(fields, "cache-control", "no-store")
	}
	return resp, fields, nil
}

// needsFallback reports whether a fetch got no response, or a 5xx that triggers the route's fallback.
func needsFallback(rt *route.Route, resp *http.Response, err error) bool {
	return err != nil || resp.StatusCode >= 500 && rt.FallsBack(resp.StatusCode)
}

// firstWorkingFallback tries the origins after the failed one. It returns the first usable response
// and its origin.
func (p *Proxy) firstWorkingFallback(ctx context.Context, r *message.Request, failed string, asIs bool, early func(int, []message.Field)) (*http.Response, []message.Field, string) {
	for next := r.FallbackAfter(failed); next != "" && ctx.Err() == nil; {
		out := p.newRequestIn(ctx, r, asIs, next, new(fetchScratch))
		out.OnInformational = early
		resp, fields, err := p.fetchWithRouteRules(&out)
		if err == nil && out.isErrorPage || !needsFallback(r.Route, resp, err) {
			return resp, fields, out.Origin
		}
		if err == nil {
			_ = resp.Body.Close()
			err = errors.New("status " + strconv.Itoa(resp.StatusCode))
		}
		p.stats.FallbackErrors.Add(1)
		p.log.Warn("cache: the fallback origin also failed", "host", r.Host, "origin", out.Origin, "err", err)
		next = r.FallbackAfter(out.Origin)
	}
	return nil, nil, ""
}

// FallBackShared tries the route's fallbacks after FetchShared returned resp or err from origin.
// It returns nil if that was no failure, or if no fallback responds. Otherwise it closes resp.
func (p *Proxy) FallBackShared(ctx context.Context, r *message.Request, origin string, early func(int, []message.Field), resp *Response, err error) *Response {
	_, asIs := r.Field("range") // the response is not stored, so only the fallback can apply the range
	if err != nil {
		return p.fallBack(ctx, r, origin, asIs, early, nil, err)
	}
	return p.fallBack(ctx, r, origin, asIs, early, resp.Response, nil)
}

func (p *Proxy) fallBack(ctx context.Context, r *message.Request, origin string, asIs bool, early func(int, []message.Field), resp *http.Response, err error) *Response {
	if !needsFallback(r.Route, resp, err) {
		return nil
	}
	sent := time.Now()
	other, fields, fallback := p.firstWorkingFallback(ctx, r, origin, asIs, early)
	if other == nil {
		return nil
	}
	status := p.name
	if err == nil {
		status += "; received-status=" + strconv.Itoa(resp.StatusCode)
		_ = resp.Body.Close() // the fallback's response replaces it
		err = errors.New("status " + strconv.Itoa(resp.StatusCode))
	} else if token := ErrorType(err); token != "" {
		status += "; error=" + token
	}
	p.stats.Fallbacks.Add(1)
	p.log.Warn("cache: fetch failed, served from the fallback origin", "host", r.Host, "origin", origin, "fallback", fallback, "err", err)
	got := p.Receive(r, other, fields, sent)
	got.ProxyStatus = status + "; next-hop=" + quoteForwarded(fallback) // a token, or quoted (RFC 9209 2.1.2)
	return &got
}
