package route

import (
	"fmt"
	"slices"
	"strings"

	"edgecdn/internal/authority"
)

// GRPCWeb configures which web origins may make gRPC-Web calls.
type GRPCWeb struct {
	// Web origins allowed to make cross-origin calls (CORS): exact values such as
	// `https://app.example.com`, or `*`. Default: same origin only.
	Allow []string `yaml:"allow"`
	// Allows cross-origin calls to send cookies. Cannot be combined with `*`.
	Credentials bool `yaml:"credentials"`
}

// AllowOrigin returns the Access-Control-Allow-Origin value for a request's Origin, or "" if that
// origin is not allowed.
func (g *GRPCWeb) AllowOrigin(origin string) string {
	if i := slices.IndexFunc(g.Allow, func(allowed string) bool { return allowed == origin || allowed == "*" }); i >= 0 {
		return g.Allow[i]
	}
	return ""
}

func (g *GRPCWeb) validate(at string, r reporter) {
	if g == nil {
		return
	}
	for i, origin := range g.Allow {
		at := fmt.Sprintf("%s.allow[%d]", at, i)
		scheme, rest, _ := strings.Cut(strings.ToLower(origin), "://")
		rest, _, _ = strings.Cut(rest, "/")
		switch host, ok := authority.Parse(rest, scheme); {
		case origin == "*" && g.Credentials:
			r.add(at, `"*" with credentials would let any page call as the user: list the origins, or remove credentials`)
		case origin == "*":
		case !ok || !isToken(scheme) || strings.Contains(origin, "*"):
			r.add(at, "%q is not a valid web origin: use a scheme and host without wildcards, such as https://app.example.com", origin)
		case origin != scheme+"://"+host:
			r.add(at, "%q would never match: write %s://%s, as browsers send it", origin, scheme, host)
		}
	}
}
