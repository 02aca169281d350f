package route

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// ListsUpgradeProtocol reports whether the route's upgrade setting lists protocol.
func (r *Route) ListsUpgradeProtocol(protocol string) bool {
	return slices.ContainsFunc(r.Upgrade, func(listed string) bool { return strings.EqualFold(listed, protocol) })
}

// AllowsUpgrade is like ListsUpgradeProtocol, but first applies the rules that match the request.
func (r *Route) AllowsUpgrade(q *Request, protocol string) bool {
	applied, err := r.Apply(q)
	return err == nil && applied.ListsUpgradeProtocol(protocol)
}

func validateUpgrade(at string, protocols []string, r reporter) {
	for i, protocol := range protocols {
		at := fmt.Sprintf("%s[%d]", at, i)
		switch name, version, hasVersion := strings.Cut(strings.ToLower(protocol), "/"); {
		case !httpguts.ValidHeaderFieldName(name) || hasVersion && !httpguts.ValidHeaderFieldName(version) || strings.Contains(protocol, "*"):
			r.add(at, "%q is not a valid protocol: use its exact name, such as DERP or SPDY/3.1", protocol)
		case strings.HasPrefix(name, "h2c") || name == "h2" || name == "http" || name == "tls":
			r.add(at, "%q would let clients send requests that bypass all routes and access rules: remove it", protocol)
		}
	}
}
