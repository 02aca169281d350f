package route

// audience.go sums up who may see the content of a host.

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"
)

// Restrictions returns a hash of the settings that say whom the published site of a configured name
// is for, or "" if it is for everyone. It covers secrets, so it must not be shown. Deny lists, rates
// and the contents of password and secret files are not part of it.
func (t *Table) Restrictions(name string) string { return t.restrictions[name] }

func (t *Table) collectRestrictions(hosts []Host) {
	t.restrictions = map[string]string{}
	for i := range hosts {
		if h := &hosts[i]; h.UsesPublished() {
			hash := hashRestrictions(h)
			for _, name := range h.Names {
				t.restrictions[strings.ToLower(name)] = hash
			}
		}
	}
}

func hashRestrictions(h *Host) string {
	all, restricted := []any{h.ClientCA}, h.ClientCA != ""
	add := func(a Access, where any) {
		if a.Deny, a.Rates = nil, nil; a.setsAudience() {
			all, restricted = append(all, a, where), restricted || a.addsCredentials() || a.Allow != nil
		}
	}
	add(h.Access, nil)
	for _, p := range h.Routes {
		add(p.Access, p.Path)
	}
	for _, r := range h.Rules {
		add(r.Access, r.When)
	}
	if !restricted {
		return ""
	}
	sum := sha256.New()
	_ = json.NewEncoder(sum).Encode(all) // plain data
	return hex.EncodeToString(sum.Sum(nil))
}
