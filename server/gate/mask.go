package gate

// mask.go keeps passwords and valid signed links out of the access log and the operator's views.

import (
	"strings"

	"edgecdn/internal/authority"
	"edgecdn/internal/buffers"
	"edgecdn/request/access/signedurl"
	"edgecdn/request/route"
)

// LoggedHost returns the host with userinfo masked, which only a refused request can have.
func (x *Exchange) LoggedHost() string {
	if x.Request.Route != nil { // the host is valid
		return x.Request.Host
	}
	return authority.Masked(x.Request.Host)
}

// LoggedTarget returns the request target with userinfo and signatures masked, whether or not they were
// checked. The result is valid until the exchange ends.
func (x *Exchange) LoggedTarget() string {
	return x.mask(&x.maskedTarget, x.Request.Target)
}

// LoggedReferer is LoggedTarget for the Referer header, which may name another of our hosts.
func (x *Exchange) LoggedReferer() string {
	referer, _ := x.Request.Field("referer")
	return x.mask(&x.maskedReferer, referer)
}

func (x *Exchange) mask(buffer *[]byte, url string) string {
	b := (*buffer)[:0]
	if authority.MayHaveUserinfo(url) {
		b = authority.AppendMasked(b, url)
		*buffer, url = b, buffers.UnsafeString(b)
	}
	if strings.Count(url, "/") < 3 && !mayHaveQuery(url) { // no room for a signature
		return url
	}
	secrets := x.listener.secrets("") // what is masked is the same for all hosts
	if start := len(b); secrets.MaskTokens {
		b = signedurl.AppendMaskedTokens(b, url)
		url = buffers.UnsafeString(b[start:])
	}
	if start := len(b); len(secrets.MaskedParameters) > 0 && mayHaveQuery(url) {
		b = signedurl.AppendMasked(b, url, secrets.MaskedParameters)
		url = buffers.UnsafeString(b[start:])
	}
	*buffer = b
	return url
}

// mayHaveQuery also finds escaped queries. strings.ContainsAny would take several times as long.
func mayHaveQuery(url string) bool {
	for _, c := range []byte(`?&%\`) {
		if strings.IndexByte(url, c) >= 0 {
			return true
		}
	}
	return false
}

// splitURL returns the host of a URL, which is base if the URL is relative, and what follows it.
func splitURL(url, base string) (host, rest string) {
	if strings.HasPrefix(url, "/") {
		return base, url
	}
	scheme, rest, absolute := strings.Cut(url, "://")
	if !absolute || strings.Contains(scheme, "?") {
		return base, url
	}
	if end := strings.IndexAny(rest, "/?"); end >= 0 {
		return rest[:end], rest[end:]
	}
	return rest, ""
}

func (g *Gate) secrets(host string) route.Secrets {
	if g.hooks.Secrets == nil {
		return route.Secrets{}
	}
	return g.hooks.Secrets(host)
}
