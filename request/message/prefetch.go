package message

// prefetch.go has the headers by which edge offers prefetching, recognises its own prefetches, and makes a browser
// forget them.

import (
	"slices"
	"strings"

	"edgecdn/request/route"
)

const (
	// PrefetchTag is the tag of edge's speculation rule, quoted as in JSON and in Sec-Speculation-Tags.
	PrefetchTag = `"edge-cache"`
	// PrefetchRulesPath is where edge serves its speculation rules.
	PrefetchRulesPath = "/.edge/prefetch.json"
	// SpeculationRules is the response header that names the rules of a page.
	SpeculationRules = "speculation-rules"
)

// HasOnlyPrefetchTag reports whether edge's rule, and no rule of the site's own, has caused the request.
func (r *Request) HasOnlyPrefetchTag() (found bool) {
	for i := range r.Fields {
		if r.Fields[i].Name != "sec-speculation-tags" {
			continue
		}
		for tag := range strings.SplitSeq(r.Fields[i].Value, ",") {
			if strings.Trim(tag, " \t") != PrefetchTag {
				return false
			}
		}
		found = true
	}
	return found
}

// IsFromChromium reports whether Chromium has made the request for this destination. No other browser sends Sec-CH-UA.
func (r *Request) IsFromChromium(destination string) bool {
	return r.FieldIs("sec-fetch-dest", destination) && r.HasField("sec-ch-ua")
}

// PrefetchObstacle says what about the request, apart from its browser, forbids offering prefetching, or returns "".
func (r *Request) PrefetchObstacle() string {
	switch {
	case r.ViaTrustedProxy || r.HasField("via") || r.HasField("cdn-loop"):
		return "the request came through a proxy, which might drop the tag of a prefetch"
	case r.HasField("save-data"):
		return "the request has Save-Data"
	}
	return ""
}

// PrefetchRulesField returns the header that names edge's rules for a page of r's route.
func (r *Request) PrefetchRulesField() Field {
	switch r.Route.Prefetch {
	case r.Route.HostPrefetch:
		return Field{SpeculationRules, `"` + PrefetchRulesPath + `"`}
	case route.PrefetchOnHover:
		return Field{SpeculationRules, `"` + PrefetchRulesPath + "?" + string(route.PrefetchOnHover) + `"`}
	}
	return Field{SpeculationRules, `"` + PrefetchRulesPath + "?" + string(route.PrefetchOnPress) + `"`}
}

// ClearPrefetches takes the final header of a response. It makes the browser forget its prefetched pages if the
// exchange may have changed what they should show. Chromium would otherwise use them for five minutes, whatever their
// Vary and Cache-Control say.
func (r *Request) ClearPrefetches(fields []Field) []Field {
	if r.Route == nil || r.Route.HostPrefetch == "" {
		return fields
	}
	clearing := Field{"clear-site-data", `"prefetchCache"`}
	_, setsCookie := Get(fields, "set-cookie")
	mayChangePages := setsCookie || IsUnsafe(r.Method)
	if !mayChangePages || !r.mayHavePrefetches() || slices.Contains(fields, clearing) {
		return fields
	}
	return append(fields, clearing)
}

// mayHavePrefetches reports whether the client may be Chromium. Its workers send no Sec-CH-UA, and a page's
// Permissions-Policy can withhold that header.
func (r *Request) mayHavePrefetches() bool {
	agent, _ := r.Field("user-agent")
	return r.HasField("sec-ch-ua") || strings.Contains(agent, "Chrome/")
}

// IsHTML reports whether a header has the Content-Type text/html.
func IsHTML(fields []Field) bool {
	contentType, _ := Get(fields, "content-type")
	return hasLeadingToken(contentType, "text/html")
}

// IsPage reports whether a header makes a browser show the body as HTML. Any type of disposition other than inline makes
// it save the body instead (RFC 6266 4.2).
func IsPage(fields []Field) bool {
	disposition, ok := Get(fields, "content-disposition")
	return IsHTML(fields) && (!ok || hasLeadingToken(disposition, "inline"))
}

// DecidesIfPage reports whether IsPage reads the header with this name.
func DecidesIfPage(name string) bool { return name == "content-type" || name == "content-disposition" }

// hasLeadingToken reports whether a value is token, apart from its case and parameters.
func hasLeadingToken(value, token string) bool {
	first, _, _ := strings.Cut(value, ";")
	return strings.EqualFold(strings.TrimSpace(first), token)
}
