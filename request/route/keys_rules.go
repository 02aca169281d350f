package route

import (
	"iter"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// KeyRules holds the settings of all hosts that map a URL to its cache key. When they change, responses
// stored under the old rules are no longer used, because a purge by URL would miss them.
type KeyRules []HostKeys

// HostKeys holds the key rules of one host.
type HostKeys struct {
	Names []string
	URLKey
	// Paths lists all routes of the host. It is empty if no route has its own key rules.
	Paths   []PathKeys    `json:",omitempty"`
	Since   KeysSince     `json:",omitzero"`
	Sharing SharingLimits `json:",omitzero"`

	former *host // the compiled rules, if KeepForClosed has set them
}

// KeysSince records when a host's key rules last changed, as purge orders. All applies to all of the
// host's stored responses, and Queries to those with a query in their key.
type KeysSince struct {
	All, Queries uint64
	// Members applies to a route's responses to requests with credentials; see SharingLimits.
	Members uint64 `json:"-"`
}

// PathKeys holds the key rules of one route.
type PathKeys struct {
	Path string
	URLKey
}

// URLKey is the subset of Cache that affects the URL in a cache key. A nil field is unset.
type URLKey struct {
	Host  *bool     `json:",omitempty"`
	Allow *[]string `json:",omitempty"`
	Deny  *[]string `json:",omitempty"`
	Sort  *bool     `json:",omitempty"`
	// Widths says whether cache.images has widths, and Heights whether it takes heights. Both are set only where one
	// differs from what is inherited.
	Widths  *bool `json:",omitempty"`
	Heights bool  `json:",omitzero"`
}

// KeyRulesOf returns the key rules of hosts, with a zero Since.
func KeyRulesOf(hosts []Host) KeyRules {
	rules := make(KeyRules, 0, len(hosts))
	for i := range hosts {
		h := HostKeys{Names: slices.Clone(hosts[i].Names), URLKey: urlKey(&hosts[i].Cache, nil)}
		h.Sharing = sharingLimitsOf(&hosts[i])
		for k := range hosts[i].Routes {
			path := &hosts[i].Routes[k]
			h.Paths = append(h.Paths, PathKeys{path.Path, urlKey(&path.Cache, hosts[i].Cache.Images)})
		}
		h.Paths = h.pathRules()
		rules = append(rules, h)
	}
	return rules
}

// UpdateSince sets each host's Since when rules replace before at the given purge order. It carries the
// earlier values over, and sets them to order for hosts whose rules changed.
//
// A host that is missing from before may have stored responses from an older configuration. Purges by
// URL still find those, except under key.host: false, so only a host with that setting loses them. It does
// if it gets a new name, under which it may have missed purges, or another first name, which its keys contain.
// If before is nil, the earlier rules are unknown and nothing stored under them is used.
func (rules KeyRules) UpdateSince(before KeyRules, order uint64) error {
	beforeTable, err := before.hostTable()
	if err != nil {
		return err
	}
	afterTable, err := rules.hostTable()
	if err != nil {
		return err
	}
	compared := map[[2]*host]bool{} // a host may have many names
	for _, set := range [...]KeyRules{before, rules} {
		for i := range set {
			for _, name := range set[i].Names {
				name = exampleName(name)
				current, previous := afterTable.host(name), beforeTable.host(name)
				if current == nil {
					continue
				}
				h := &rules[current.index]
				if previous == nil {
					if before == nil || h.sharesKeys() {
						h.Since.All = order
					}
					continue
				}
				if pair := [2]*host{previous, current}; !compared[pair] {
					compared[pair] = true
					h.updateSince(&before[previous.index], order)
				}
				becameFirst := name == exampleName(h.Names[0]) && previous.names[0] != current.names[0]
				if becameFirst && h.sharesKeys() {
					h.Since.All = order
				}
			}
		}
	}
	return nil
}

// exampleName returns a host name that matches a configured name or pattern, and no more specific one.
func exampleName(name string) string { return strings.Replace(strings.ToLower(name), "*", "~", 1) }

func (h *HostKeys) updateSince(before *HostKeys, order uint64) {
	h.Since.All, h.Since.Queries = max(h.Since.All, before.Since.All), max(h.Since.Queries, before.Since.Queries)
	h.Sharing.updateSince(&before.Sharing, order)
	switch {
	case !slices.Equal(h.keyHostSettings(), before.keyHostSettings()):
		h.Since.All = order
	case !reflect.DeepEqual(h.queryRules(), before.queryRules()) || !reflect.DeepEqual(h.pathRules(), before.pathRules()):
		h.Since.Queries = order
	}
}

// queryRules returns the host's query settings, with default values replaced by nil.
func (h *HostKeys) queryRules() URLKey {
	rules := URLKey{Allow: h.Allow, Deny: h.Deny, Sort: h.Sort, Widths: h.Widths, Heights: h.Heights}
	if rules.Deny != nil && len(*rules.Deny) == 0 {
		rules.Deny = nil
	}
	if rules.Sort != nil && !*rules.Sort {
		rules.Sort = nil
	}
	return rules
}

// pathRules returns h.Paths, or nil if no route has its own key rules.
func (h *HostKeys) pathRules() []PathKeys {
	if slices.ContainsFunc(h.Paths, func(p PathKeys) bool { return p.URLKey != URLKey{} }) {
		return h.Paths
	}
	return nil
}

// sharesKeys reports whether the host or one of its routes has key.host: false.
func (h *HostKeys) sharesKeys() bool { return !slices.Equal(h.keyHostSettings(), []string{"true"}) }

// keyHostSettings returns the host's key.host value as text, followed by the paths of the routes that
// set the opposite value.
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

// SetKeysSince sets KeysSince on every route. rules must describe the table's hosts, in the same order.
// Call it before the table is used.
func (t *Table) SetKeysSince(rules KeyRules) {
	for h := range t.hosts {
		h.keys = &rules[h.index]
	}
	t.kept.dropAll()
}

// hosts yields every host once, although it may have many names.
func (t *Table) hosts(yield func(*host) bool) {
	seen := map[*host]bool{nil: true}
	for _, hosts := range []iter.Seq[*host]{maps.Values(t.exactHosts), maps.Values(t.wildcardHosts), slices.Values([]*host{t.catchAll})} {
		for h := range hosts {
			if !seen[h] && !yield(h) {
				return
			}
			seen[h] = true
		}
	}
}

func urlKey(c *Cache, inherited *Images) (key URLKey) {
	if c.Images != nil && !slices.Equal(c.Images.boundParameters(), inherited.boundParameters()) {
		key.Widths = new(c.Images.hasWidths())
		key.Heights = c.Images.hasHeights()
	}
	k := &c.Key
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

// cache is the inverse of urlKey.
func (k *URLKey) cache() (c Cache) {
	if k.Widths != nil {
		c.Images = &Images{Height: k.Heights}
		if *k.Widths {
			c.Images.Widths = []int{ImageSideMax} // keys are the same for any widths
		}
	}
	key := &c.Key
	key.Host, key.Query.Sort, key.Query.Allow = k.Host, k.Sort, k.Allow
	if k.Deny != nil {
		key.Query.Deny = *k.Deny
	}
	return c
}

// Check reports whether the rules can be those of a valid configuration.
func (rules KeyRules) Check() error {
	_, err := rules.hostTable()
	for i := 0; err == nil && i < len(rules); i++ {
		_, err = rules[i : i+1].table() // one at a time, because each has its own copy of shared routes
	}
	return err
}

// hostTable returns a table that only finds the host of a name.
func (rules KeyRules) hostTable() (*Table, error) {
	namesOnly := make(KeyRules, len(rules))
	for i := range rules {
		namesOnly[i].Names = rules[i].Names
	}
	return namesOnly.table()
}

// table returns a table for looking up the key rules of a URL. Its routes are only usable for building
// cache keys.
func (rules KeyRules) table() (*Table, error) {
	const dummyOrigin = "none"
	hosts := make([]Host, len(rules))
	for i := range rules {
		r := &rules[i]
		hosts[i] = Host{Names: r.Names, Origin: dummyOrigin, Cache: r.cache()}
		for k := range r.Paths {
			hosts[i].Routes = append(hosts[i].Routes, Path{Path: r.Paths[k].Path, Cache: r.Paths[k].cache()})
		}
	}
	return NewTable(hosts)
}
