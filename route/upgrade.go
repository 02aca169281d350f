package route

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// ChooseUpgrade returns the first protocol in an Upgrade header that the route lists, or "".
func (r *Route) ChooseUpgrade(offer string) string {
	for protocol := range strings.SplitSeq(offer, ",") {
		protocol = strings.Trim(protocol, " \t")
		if slices.ContainsFunc(r.Upgrade, func(listed string) bool { return strings.EqualFold(listed, protocol) }) {
			return protocol
		}
	}
	return ""
}

func validateUpgrade(at string, protocols []string, r reporter) {
	for i, protocol := range protocols {
		at := fmt.Sprintf("%s[%d]", at, i)
		switch name, version, hasVersion := strings.Cut(strings.ToLower(protocol), "/"); {
		case !httpguts.ValidHeaderFieldName(name) || hasVersion && !httpguts.ValidHeaderFieldName(version) || strings.Contains(protocol, "*"):
			r.add(at, "%q is not a valid protocol: write its exact name, such as DERP or SPDY/3.1", protocol)
		case strings.HasPrefix(name, "h2c") || name == "h2" || name == "http" || name == "tls":
			r.add(at, "%q would let clients send requests that bypass all routes and access rules: remove it", protocol)
		}
	}
}
