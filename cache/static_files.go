package cache

// static_files.go spares most files the two fetches that precede a guest fetch. Once a guest has got the same file as a
// visitor with cookies, similar files are fetched as a guest at once. A wrong expectation leaks nothing, because the
// origin has seen no cookie, and the visitor's own request follows.

import (
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/internal/reason"
	"edgecdn/origin/proxy"
	"edgecdn/request/message"
)

// isStaticFile reports whether resp, the response to a guest, is a static file that suits a visitor with cookies too.
func isStaticFile(r *message.Request, resp *proxy.Response) bool {
	if !resp.Verdict.Shareable() || !new(fullResponseHeader(resp)).IsStaticFile(r.Route) {
		return false
	}
	vary, _ := policy.VaryNames(resp.Fields)
	return keptForGuests(vary)
}

// keptForGuests reports whether every guest's request has the visitor's values of these headers.
func keptForGuests(names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(guestHeaders, name) })
}

// opensLink reports whether a browser sent r to show a page or to download a file.
func opensLink(r *message.Request) bool {
	accept, _ := r.Field("accept")
	mode, _ := r.Field("sec-fetch-mode")
	return strings.HasPrefix(accept, "text/html") || mode == "navigate"
}

// proveFolder records that f's folder is public if resp is for a guest, and a visitor with credentials has got the same
// static file.
func (f *fill) proveFolder(resp *proxy.Response) {
	c, r := f.cache, f.request
	if !resp.Anonymous || !isStaticFile(r, resp) || !c.guests.hasSighting(f.purgeNames.URL, exactLikenessOf(resp)) {
		return
	}
	if _, authorized := r.Field("authorization"); !authorized {
		c.folders.prove(r)
	}
}

// expectsStaticFile reports whether f may start as a guest. A member must get the origin's response to that very
// request, and so must a link that somebody opens, which may work only once.
func (f *fill) expectsStaticFile() bool {
	c, r := f.cache, f.request
	if !cachekey.SendsUnkeyedCookies(r) || path.Ext(r.Path()) == "" || !c.folders.covers(r, f.purgeNames.URL) {
		return false
	}
	conds := policy.ParseConditions(r.Fields)
	if conds.Authorization || conds.NoStore(r) || opensLink(r) || cachekey.LoginCookie(r, nil) != "" {
		return false
	}
	if marker := f.lookup.varyMarker; marker != nil && !keptForGuests(marker.VaryBy()) {
		return false
	}
	if p, now := f.lookup.resp, time.Now(); p != nil { // a 304 does not show what it confirms
		if stored := policy.Receive(r.Route, p.Status(), p.Fields(), now, now); !stored.IsStaticFile(r.Route) {
			return false
		}
	}
	return c.credentialReason(r, r.Route.Origin, nil) == reason.Cookie && !c.guests.isPaused(r)
}

// fetchStaticFile fetches from the origin as a guest. If the guest gets no static file, it sends the visitor's request.
func (u *upstream) fetchStaticFile(ctx context.Context, conditions []message.Field) (*proxy.Response, error) {
	r := u.request
	guest := u.requestAsGuest(nil)
	guest.PrecedesVisitor = true
	u.stats.GuestFetches.Add(1)
	resp, err := u.fetchOriginFor(ctx, guest, conditions)
	guestStatus := 0 // for a broken response
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, err
	case errors.Is(err, message.ErrBrokenResponse):
	case err != nil: // the origin is unreachable, busy or silent, and the visitor must not wait for it twice
		u.folders.addException(r, u.url)
		return nil, err
	case resp.Code == http.StatusNotModified || isStaticFile(guest, resp):
		u.folders.prove(r)
		return resp, nil
	default:
		guestStatus = resp.Code
		_ = resp.Body.Close()
	}
	u.expectsStaticFile = false
	u.folders.addException(r, u.url)
	own, err := u.fetchOriginFor(ctx, r, conditions)
	alike := err == nil && own.Code == guestStatus
	if !alike || !isMissing(guestStatus) { // every site has broken links
		u.folders.disprove(r)
	}
	if !alike && mayCauseBan(guestStatus) {
		u.guests.countRefusal(r)
	}
	return own, err
}

// isMissing reports whether a status says that a file, or a range of it, does not exist.
func isMissing(status int) bool {
	return status == http.StatusNotFound || status == http.StatusGone ||
		status == http.StatusRequestedRangeNotSatisfiable
}
