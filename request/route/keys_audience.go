package route

// keys_audience.go hashes the settings that determine which clients may access a host's published site.

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"
)

// Restrictions returns a hash of the settings that restrict access to the published site of a
// configured name, or "" if the site is public. The hash covers secrets, so it must not be displayed.
// It excludes deny lists, rate limits and the contents of password and secret files.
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
	if h.IsClosed() {
		return "closed" // it must not pass for a host without restrictions
	}
	all, restricted := []any{h.ClientCA}, h.ClientCA != ""
	add := func(a Access, where any) {
		if a.Deny, a.Rates = nil, nil; a.definesAllowedClients() {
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
	_ = json.NewEncoder(sum).Encode(all) // plain data always encodes
	return hex.EncodeToString(sum.Sum(nil))
}
