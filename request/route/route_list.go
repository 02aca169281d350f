package route

// route_list.go compiles the part of a list of routes that no host changes: patterns, nesting, own address lists and
// own credentials. Hosts that share the list hold this once.

import (
	"errors"
	"fmt"
	"strings"
)

// routeList finds the entry of a path. Its maps are keyed by normalised pattern, without "/*".
type routeList struct {
	configured []Path // with defaults
	nested     routeIndex
	entries    []entry // those of configured, and then the host's own unless one of them is "/*"

	root             *entry // for "/*"
	exact, prefixes  map[string]*entry
	longestPrefixLen int // limits the search in find

	byFoldedPattern   map[string][]*entry
	longestFoldedLen  int // of the keys of byFoldedPattern
	longestClosingLen int // of those whose entry closes the paths below it
}

// An entry is one route of a list. With the settings of a host, it gives a Route.
type entry struct {
	index         int // in routeList.entries
	config        *Path
	pattern       string
	foldedPattern string // without a final "/*" or slash
	clients       ownClients
	credentials   ownCredentials
	// accessEntry is the one whose settings define which clients may use this route: the entry itself, an enclosing
	// one, or nil.
	accessEntry *entry
	// limitingEntry is the innermost one that limits the clients of this route, or nil.
	limitingEntry *entry
	// statingEntry is the innermost entry that says who may use this route, or nil; see Path.statesAccess.
	statingEntry *entry
}

// routeListOf compiles the validated routes of the host with the given index, and reads their files.
func (s *shared) routeListOf(routes []Path, hostIndex int) (*routeList, error) {
	if l := s.routeLists[idOf(routes)]; l != nil {
		return l, nil
	}
	l := newRouteList(routesWithDefaults(routes))
	var problems error
	for i := range l.configured {
		e := &l.entries[i]
		e.clients = compileClients(&e.config.Access, s.addresses)
		var err error
		if e.credentials, err = s.credentialsOf(&e.config.Access); err != nil {
			problems = errors.Join(problems, fmt.Errorf("route: hosts[%d].routes[%d].access: %w", hostIndex, i, err))
		}
	}
	if problems == nil {
		s.routeLists[idOf(routes)] = l
	}
	return l, problems
}

func newRouteList(routes []Path) *routeList {
	l := &routeList{
		configured: routes, nested: newRouteIndex(routes), entries: make([]entry, 0, len(routes)+1),
		exact: map[string]*entry{}, prefixes: map[string]*entry{}, byFoldedPattern: map[string][]*entry{},
	}
	for i := range routes {
		l.add(&routes[i])
	}
	if l.root == nil {
		l.add(&Path{Path: "/*"})
	}
	for i := range routes {
		l.findEnclosingRestrictions(&l.entries[i])
	}
	return l
}

func (l *routeList) add(config *Path) {
	base, isPrefix := strings.CutSuffix(config.Path, "/*")
	folded := strings.TrimSuffix(foldText(base), "/")
	l.entries = append(l.entries, entry{index: len(l.entries), config: config, pattern: config.Path, foldedPattern: folded})
	e := &l.entries[len(l.entries)-1]
	switch {
	case !isPrefix:
		l.exact[base] = e
	case base == "":
		l.root = e
	default:
		l.prefixes[base] = e
		l.longestPrefixLen = max(l.longestPrefixLen, len(base))
	}
	l.byFoldedPattern[folded] = append(l.byFoldedPattern[folded], e)
	l.longestFoldedLen = max(l.longestFoldedLen, len(folded))
	if config.closesPathsBelow() {
		l.longestClosingLen = max(l.longestClosingLen, len(folded))
	}
}

func (l *routeList) findEnclosingRestrictions(e *entry) {
	for _, i := range l.nested.enclosingChain(e.pattern) {
		a := &l.configured[i].Access
		if a.addsCredentials() || a.Public || (i == e.index && a.Allow != nil) {
			e.accessEntry = &l.entries[i]
		}
		if a.limitsClients() {
			e.limitingEntry = &l.entries[i]
		}
		if l.configured[i].statesAccess() {
			e.statingEntry = &l.entries[i]
		}
	}
}

// find returns the entry with the exact path, or else with its longest prefix, or else the root.
func (l *routeList) find(path string) *entry {
	if e := l.exact[path]; e != nil {
		return e
	}
	if len(l.prefixes) == 0 {
		return l.root
	}
	if len(path) > l.longestPrefixLen {
		// Start at the last segment boundary within the longest prefix.
		end := l.longestPrefixLen
		if path[end] != '/' {
			end = strings.LastIndexByte(path[:end], '/')
		}
		path = path[:max(end, 0)]
	}
	for path != "" {
		if e := l.prefixes[path]; e != nil {
			return e
		}
		path = path[:max(strings.LastIndexByte(path, '/'), 0)]
	}
	return l.root
}

func (e *entry) isPrefix() bool { return strings.HasSuffix(e.pattern, "/*") }

// contains reports whether the entry's pattern matches path, without folding.
func (e *entry) contains(path string) bool {
	base, isPrefix := strings.CutSuffix(e.pattern, "/*")
	rest, ok := strings.CutPrefix(path, base)
	return ok && (rest == "" || isPrefix && rest[0] == '/')
}
