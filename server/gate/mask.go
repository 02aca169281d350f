package gate

// mask.go keeps valid signed links out of the access log and the operator's views.

import (
	"cmp"
	"strings"
	"unsafe"

	"edgecdn/access/signedurl"
	"edgecdn/route"
)

// LoggedTarget returns the request target with signatures masked, whether or not they were
// checked. The result is valid until the exchange ends.
func (x *Exchange) LoggedTarget() string {
	return x.maskSignatures(&x.maskedTarget, x.Request.Target)
}

// LoggedReferer is LoggedTarget for the Referer header, which may name another of our hosts.
func (x *Exchange) LoggedReferer() string {
	referer, _ := x.Request.Field("referer")
	return x.maskSignatures(&x.maskedReferer, referer)
}

func (x *Exchange) maskSignatures(buffer *[]byte, url string) string {
	beforeQuery, _, hasQuery := strings.Cut(url, "?")
	if !hasQuery {
		return url
	}
	host := cmp.Or(x.Request.Host, x.Request.Authority) // an early refusal has no Host
	if _, rest, absolute := strings.Cut(beforeQuery, "://"); absolute && url[0] != '/' {
		host, _, _ = strings.Cut(rest, "/")
	}
	parameters := x.listener.secrets(host).Parameters
	if len(parameters) == 0 {
		return url
	}
	*buffer = signedurl.AppendMasked((*buffer)[:0], url, parameters)
	return unsafe.String(unsafe.SliceData(*buffer), len(*buffer))
}

func (g *Gate) secrets(host string) route.Secrets {
	if g.hooks.Secrets == nil {
		return route.Secrets{}
	}
	return g.hooks.Secrets(host)
}
