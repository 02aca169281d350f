package route

import (
	"iter"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// KeyRules are the part of hosts that decides under which key a URL is stored. When
// they change, what was stored under other ones is not used any more: a purge by URL
// would not find it.
type KeyRules []HostKeys

// HostKeys are the rules of one host.
type HostKeys struct {
	Names []string
	URLKey
	// Paths are all of the host's, or none where none has rules of its own.
	Paths []PathKeys `json:",omitempty"`
	Since KeysSince  `json:",omitzero"`
}

// KeysSince says since when the keys of a host are what they are, as orders of purges:
// All is for everything that is stored for it, Queries for what has a query in its key.
type KeysSince struct{ All, Queries uint64 }

// PathKeys are the rules of a path of a host.
type PathKeys struct {
	Path string
	URLKey
}

// URLKey is Key without what is no part of a URL. nil is not configured.
type URLKey struct {
	Host  *bool     `json:",omitempty"`
	Allow *[]string `json:",omitempty"`
	Deny  *[]string `json:",omitempty"`
	Sort  *bool     `json:",omitempty"`
}

// KeyRulesOf returns the rules of hosts, which hold since ever.
func KeyRulesOf(hosts []Host) KeyRules {
	rules := make(KeyRules, 0, len(hosts))
	for i := range hosts {
		h := HostKeys{Names: slices.Clone(hosts[i].Names), URLKey: urlKey(&hosts[i].Cache.Key)}
		for k := range hosts[i].Routes {
			h.Paths = append(h.Paths, PathKeys{hosts[i].Routes[k].Path, urlKey(&hosts[i].Routes[k].Cache.Key)})
		}
		h.Paths = h.pathRules()
		rules = append(rules, h)
	}
	return rules
}

// Follow notes since when rules that come after others hold, where they change with the
// given order. A host that was not there before may have been there earlier; purges of URLs
// meet what it has from then, but for what paths share with other hosts. If before is nil,
// the earlier rules are unknown and nothing stored under them is used.
func (rules KeyRules) UpdateSince(before KeyRules, order uint64) error {
	beforeTable, err := before.Table()
	if err != nil {
		return err
	}
	afterTable, err := rules.Table()
	if err != nil {
		return err
	}
	for _, set := range [...]KeyRules{before, rules} {
		for i := range set {
			for _, name := range set[i].Names {
				name = strings.Replace(strings.ToLower(name), "*", "~", 1) // a name that only the pattern matches
				current, previous := afterTable.host(name), beforeTable.host(name)
				if current == nil {
					continue
				}
				h := &rules[current.root.HostIndex]
				if previous == nil {
					if before == nil || h.sharesKeys() {
						h.Since.All = order
					}
					continue
				}
				h.updateSince(&before[previous.root.HostIndex], order)
			}
		}
	}
	return nil
}

func (h *HostKeys) updateSince(before *HostKeys, order uint64) {
	h.Since.All, h.Since.Queries = max(h.Since.All, before.Since.All), max(h.Since.Queries, before.Since.Queries)
	switch {
	case !slices.Equal(h.keyHostSettings(), before.keyHostSettings()):
		h.Since.All = order
	case !reflect.DeepEqual(h.queryRules(), before.queryRules()) || !reflect.DeepEqual(h.pathRules(), before.pathRules()):
		h.Since.Queries = order
	}
}

// queryRules are those of the host, without what is the default.
func (h *HostKeys) queryRules() URLKey {
	rules := URLKey{Allow: h.Allow, Deny: h.Deny, Sort: h.Sort}
	if rules.Deny != nil && len(*rules.Deny) == 0 {
		rules.Deny = nil
	}
	if rules.Sort != nil && !*rules.Sort {
		rules.Sort = nil
	}
	return rules
}

// pathRules are the paths, where one of them has rules of its own.
func (h *HostKeys) pathRules() []PathKeys {
	if slices.ContainsFunc(h.Paths, func(p PathKeys) bool { return p.URLKey != URLKey{} }) {
		return h.Paths
	}
	return nil
}

// shares says whether a path shares what is stored with other hosts.
func (h *HostKeys) sharesKeys() bool { return !slices.Equal(h.keyHostSettings(), []string{"true"}) }

// sharing says which paths share what is stored with other hosts.
func (h *HostKeys) keyHostSettings() []string {
	own := h.Host == nil || *h.Host
	all := []string{strconv.FormatBool(own)}
	for i := range h.Paths {
		if p := &h.Paths[i]; p.Host != nil && *p.Host != own {
			all = append(all, p.Path)
		}
	}
	return all
}

// SetKeysSince tells the routes of a table since when its keys hold; rules are those of
// its hosts. Before others use the table.
func (t *Table) SetKeysSince(rules KeyRules) {
	for h := range t.hosts {
		for _, r := range h.routes() {
			r.KeysSince = rules[r.HostIndex].Since
		}
	}
}

// hosts yields all hosts, by each of their names.
func (t *Table) hosts(yield func(*host) bool) {
	for _, hosts := range []iter.Seq[*host]{maps.Values(t.exact), maps.Values(t.wildcard), slices.Values([]*host{t.catchAll})} {
		for h := range hosts {
			if h != nil && !yield(h) {
				return
			}
		}
	}
}

func urlKey(k *Key) (key URLKey) {
	key.Host, key.Sort = k.Host, k.Query.Sort
	if k.Query.Allow != nil {
		allow := append([]string{}, *k.Query.Allow...)
		key.Allow = &allow
	}
	if k.Query.Deny != nil {
		deny := append([]string{}, k.Query.Deny...)
		key.Deny = &deny
	}
	return key
}

// key undoes urlKey.
func (k *URLKey) key() (key Key) {
	key.Host, key.Query.Sort, key.Query.Allow = k.Host, k.Sort, k.Allow
	if k.Deny != nil {
		key.Query.Deny = *k.Deny
	}
	return key
}

// Table returns what finds the rules for a URL: its routes are of use for keys alone.
func (rules KeyRules) Table() (*Table, error) {
	const dummyOrigin = "none"
	hosts := make([]Host, len(rules))
	for i := range rules {
		r := &rules[i]
		hosts[i] = Host{Names: r.Names, Policy: Policy{Origin: dummyOrigin, Cache: Cache{Key: r.key()}}}
		for k := range r.Paths {
			hosts[i].Routes = append(hosts[i].Routes, Path{Path: r.Paths[k].Path, Policy: Policy{Cache: Cache{Key: r.Paths[k].key()}}})
		}
	}
	return NewTable(hosts)
}
