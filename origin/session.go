package origin

// session.go sends the later requests of a WHIP or WHEP session (RFC 9725) to the
// endpoint that created it. The session's URL names the endpoint, so no node keeps
// state, and any node can take the next request.

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"edgecdn/origin/pool"
)

// sessionParameter is appended to a session's URL, followed by an endpoint's tag.
const (
	sessionParameter  = "edge-endpoint="
	endpointTagLength = 16
)

func endpointTag(address string) string { return fmt.Sprintf("%016x", xxh3.HashString(address)) }

// tagSession adds the endpoint's tag to the Location of a 201 response to an SDP offer.
func (c *call) tagSession(t *attempt) {
	cfg := &c.upstream.cfg
	if t.resp.StatusCode != http.StatusCreated || !strings.HasPrefix(strings.ToLower(firstValue(c.Fields, "content-type")), "application/sdp") ||
		len(cfg.Pool.Endpoints) < 2 && cfg.Pool.Discover.Name == "" || cfg.Pool.Policy == pool.PolicyMaglev && cfg.Hash == hashClient {
		return
	}
	changeLocation(t.resp.Header, t.fields, func(location string) string {
		u, err := url.Parse(location)
		if err != nil || u.Host != "" && !strings.EqualFold(u.Host, c.Host) && !(cfg.Locations && c.upstream.isOwnURL(&c.message, u)) {
			return location // the client will not come back through the edge
		}
		if u.RawQuery != "" {
			u.RawQuery += "&"
		}
		u.RawQuery += sessionParameter + endpointTag(t.lease.Address())
		return u.String()
	})
}

// applySessionTag takes the tag off the target and prefers the endpoint that it names.
func (c *call) applySessionTag() {
	at := len(c.Target) - len(sessionParameter) - endpointTagLength
	if at < 2 || !strings.HasPrefix(c.Target[at:], sessionParameter) {
		return
	}
	target, separator, tag := c.Target[:at-1], c.Target[at-1], c.Target[at+len(sessionParameter):]
	if hasQuery := strings.Contains(target, "?"); hasQuery && separator != '&' || !hasQuery && separator != '?' {
		return
	}
	c.Target = target
	if address := c.upstream.endpointForTag(tag); address != "" {
		c.hint.Prefer, c.hint.AvoidTrial = address, true
	}
}

// endpointForTag returns the address of the endpoint with that tag, or "".
func (up *upstream) endpointForTag(tag string) string {
	hash, err := strconv.ParseUint(tag, 16, 64)
	if err != nil {
		return ""
	}
	return up.pool.Find(func(address string) bool { return xxh3.HashString(address) == hash })
}
