package cache

// image_redirects.go keeps an image's width across a redirect. The origin never sees the width, so it cannot put it
// into Location, and the visitor would get the image at full size.

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"edgecdn/cache/cachekey"
	"edgecdn/request/message"
)

// redirectsImageWithBounds reports whether a response with this status may need keepImageBounds.
func redirectsImageWithBounds(r *message.Request, status int) bool {
	return status/100 == 3 && status != http.StatusNotModified && cachekey.ImageBounds(r).Shrinks()
}

// keepImageBounds adds r's width and height to the Location in fields, in place. It does so only if they are edge's
// in the next request too.
func (c *Cache) keepImageBounds(fields []message.Field, r *message.Request, status int) []message.Field {
	if !redirectsImageWithBounds(r, status) {
		return fields
	}
	locations := message.Values(fields, "location")
	if len(locations) != 1 {
		return fields
	}
	plain, _, _ := strings.Cut(locations[0], "#")
	bounds, separator, sized := cachekey.ImageBounds(r), "?", plain
	if strings.Contains(plain, "?") {
		separator = "&"
	}
	if bounds.Width > 0 {
		sized += separator + "w=" + strconv.Itoa(bounds.Width)
		separator = "&"
	}
	if bounds.Height > 0 {
		sized += separator + "h=" + strconv.Itoa(bounds.Height)
	}
	before, after := c.followOnSameHost(r, plain), c.followOnSameHost(r, sized)
	if before == nil || after == nil || cachekey.ImageBounds(before).Shrinks() || cachekey.ImageBounds(after) != bounds {
		return fields
	}
	mayBeSigned := after.Route.Credentials.Signature != nil || addsParameter(r, before)
	keepsKey := string(cachekey.AppendURL(nil, after)) == string(cachekey.AppendURL(nil, before))
	if mayBeSigned || after.Route.Bypass || !keepsKey {
		return fields
	}
	return message.Set(fields, "location", sized+locations[0][len(plain):])
}

// addsParameter reports whether the request that follows r has a parameter that r lacks. That parameter may sign the
// whole query, and the origin does get the width if edge passes the request.
func addsParameter(r, next *message.Request) bool {
	requested := strings.Split(r.Query(), "&")
	return slices.ContainsFunc(strings.Split(next.Query(), "&"), func(parameter string) bool {
		return parameter != "" && !slices.Contains(requested, parameter)
	})
}

// followOnSameHost returns the request that follows a redirect of r, or nil unless it is for r's host. Another name
// may match a wildcard here, and still belong to another server.
func (c *Cache) followOnSameHost(r *message.Request, location string) *message.Request {
	base, err := url.Parse(r.Scheme + "://" + r.Host + r.Path())
	if err != nil || location == "" || c.matchRoute == nil {
		return nil
	}
	u, err := base.Parse(location)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || !strings.EqualFold(withoutDefaultPort(u), r.Host) {
		return nil
	}
	next := &message.Request{Scheme: u.Scheme, Host: r.Host, Target: u.RequestURI()}
	next.Route, err = c.matchRoute(next.Host, next.Target)
	if err != nil {
		return nil
	}
	return next
}
