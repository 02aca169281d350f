package purged

// names.go hashes the names that purges and stored responses have in common.

import (
	"slices"
	"strings"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/internal/authority"
	"edgecdn/internal/target"
	"edgecdn/message"
	"edgecdn/route"
)

// names are the hashers of what purges name, each kind its own.
type names struct{ url, prefix, host, group store.Hasher }

func newNames(h store.Hasher) names {
	return names{url: h.Domain(1), prefix: h.Domain(2), host: h.Domain(3), group: h.Domain(4)}
}

// appendPrefixes appends the hashes of the path prefixes that a target is under;
// base is its scheme and host.
func (n *names) appendPrefixes(hashes []uint64, base, path string) []uint64 {
	text := base + path
	depth := 0
	for i := len(base); i < len(text) && depth <= PrefixDepthMax; i++ {
		if text[i] == '/' {
			hashes = append(hashes, n.prefix.Sum(text[:i]))
			depth++
		}
	}
	if depth <= PrefixDepthMax && text[len(text)-1] != '/' {
		hashes = append(hashes, n.prefix.Sum(text))
	}
	return hashes
}

// prefixOf brings a path prefix into the one form that is hashed.
func prefixOf(path string) string { return target.Canonical(strings.TrimSuffix(path, "/")) }

// Labels hashes what a response belongs to: the path prefixes that it is under, and
// its groups; a group belongs to its host.
func (t *Table) Labels(r *message.Request, fields []message.Field) []uint64 {
	groups, _ := policy.Groups(fields, r.Route.Groups) // too many were turned away before
	host, path := cachekey.Host(r), target.Canonical(r.Path())
	hashes := make([]uint64, 0, len(groups)+min(strings.Count(path, "/"), PrefixDepthMax)+2)
	hashes = t.names.appendPrefixes(hashes, r.Scheme+"://"+host, path)
	for _, group := range groups {
		hashes = append(hashes, t.names.group.Sum(host+"\n"+group))
	}
	return hashes
}

// A mark is a purge as the table has it: a hash, of what kind, and how.
type mark struct {
	hash  uint64 // of everything: 0
	kind  Kind
	soft  bool
	since int64 // of a soft one: stale from this instant, in nanoseconds
}

// marks returns what purges mean for the table.
func (t *Table) marks(all []Purge) ([]mark, error) {
	marks := make([]mark, 0, len(all))
	now := time.Now()
	for _, p := range all {
		if err := p.Check(); err != nil {
			return nil, err
		}
		p = t.widened(p)
		m := mark{kind: p.Kind, soft: p.Soft}
		if p.Soft {
			m.since = now.UnixNano()
			if !p.At.IsZero() { // by another node's clock, perhaps, which may be ahead
				m.since = min(m.since, p.At.UnixNano())
			}
		}
		t.eachHash(p, func(hash uint64) {
			m.hash = hash
			marks = append(marks, m)
		})
	}
	return marks, nil
}

// widened has a purge of a URL with a query name all that is below its path, where no
// host is for it: under which rules for keys its responses were stored is not known, and
// they are used again when the host is back.
func (t *Table) widened(p Purge) Purge {
	path, _, has := strings.Cut(p.Name, "?")
	if p.Kind != URL || !has || t.match == nil {
		return p
	}
	if rt, _ := t.match(p.Host, p.Name); rt != nil {
		return p
	}
	p.Kind, p.Name = Prefix, path
	if p.Check() != nil { // too deep
		p.Kind, p.Name = Host, ""
	}
	return p
}

// eachHash calls do for each hash by which a stored response may know p.
func (t *Table) eachHash(p Purge, do func(hash uint64)) {
	schemes := [...]string{"http", "https"}
	switch p.Kind {
	case Everything:
		do(0)
	case URL:
		var known []uint64
		for _, scheme := range schemes {
			host, _ := authority.Parse(p.Host, scheme)
			for _, name := range targetsOf(p.Name) {
				r := t.asRequest(scheme, host, name)
				if hash := t.names.url.Sum(string(cachekey.AppendURL(nil, r))); !slices.Contains(known, hash) {
					known = append(known, hash)
					do(hash)
				}
			}
		}
	case Prefix:
		path := prefixOf(target.Canonical(p.Name))
		for _, host := range t.hostNames(p.Host) {
			for _, scheme := range schemes {
				do(t.names.prefix.Sum(scheme + "://" + host + path))
			}
		}
	case Host:
		for _, host := range t.hostNames(p.Host) {
			do(t.names.host.Sum(host))
		}
	case Group:
		for _, host := range t.hostNames(p.Host) {
			do(t.names.group.Sum(host + "\n" + p.Name))
		}
	}
}

// targetsOf returns the targets that a purge of one means. Under other rules for keys a
// response may have been stored without its query; what had one in its key is not used
// after rules change (rekeyed).
func targetsOf(name string) []string {
	if path, _, has := strings.Cut(name, "?"); has {
		return []string{name, path}
	}
	return []string{name}
}

// asRequest returns what a request for a target would be, as far as its key goes. What no
// route is for is named as it stands.
func (t *Table) asRequest(scheme, host, name string) *message.Request {
	r := &message.Request{Method: "GET", Scheme: scheme, Host: host, Target: name, Route: &route.Route{}}
	if t.match != nil {
		if rt, _ := t.match(host, name); rt != nil {
			r.Route = rt
		}
	}
	return r
}

// hostNames are those under which responses for a host may be stored. That is one,
// where none of its paths shares: the table, and the filters, hold so much more.
func (t *Table) hostNames(host string) []string {
	if r := t.asRequest("", host, "/"); r.Route.Shares {
		return []string{host, cachekey.SharedHost(r.Route)}
	}
	return []string{host}
}

// Matcher returns a function that says whether a purge names r's URL or one of groups.
func (t *Table) Matcher(r *message.Request, groups []string) func(Purge) bool {
	meta := t.Names(r)
	return func(p Purge) (matches bool) {
		if p.Kind == Group {
			return slices.Contains(groups, p.Name) && slices.Contains(t.hostNames(p.Host), cachekey.Host(r))
		}
		t.eachHash(p, func(hash uint64) {
			matches = matches || hash == meta.URL || hash == meta.Host || slices.Contains(meta.Groups, hash)
		})
		return matches || p.Kind == Everything
	}
}

// Names returns the hashes by which purges find the response to r, except for its groups.
func (t *Table) Names(r *message.Request) store.Meta {
	url := message.View(cachekey.AppendURL(make([]byte, 0, 256), r))
	return store.Meta{URL: t.URLHash(url), Host: t.names.host.Sum(cachekey.Host(r)), Groups: t.Labels(r, nil)}
}

// URLHash hashes the first line of a cache key.
func (t *Table) URLHash(url string) uint64 { return t.names.url.Sum(url) }

// GroupHash hashes a host, a line break and a group.
func (t *Table) GroupHash(name string) uint64 { return t.names.group.Sum(name) }
