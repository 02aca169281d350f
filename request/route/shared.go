package route

// shared.go holds long lists and files once, however many hosts, routes and rules use them. Package config decodes
// a list or map once for all its aliases, so it is known by where it is in memory.

import (
	"fmt"
	"iter"
	"strconv"
	"strings"

	"edgecdn/internal/sitefile"
)

// shared holds what the hosts of one table have in common. It does not change once they are loaded.
type shared struct {
	addresses     AddressSets
	routeLists    perList[*routeList]
	redirects     perList[*redirectList]
	rules         perList[[]rule]
	guardedRules  perList[[]guardedRule]
	credentials   map[*Access]ownCredentials
	checkSettings checkSettings
	users         userSets
	pages         pageCache
	previousPages pageCache // of the table that this one replaces, during the load
	faults        fileFaults
	texts         map[string]string // of conditions, which can list thousands of clients
}

func newShared(hosts []Host) *shared {
	s := &shared{
		addresses: AddressSets{}, routeLists: perList[*routeList]{}, redirects: perList[*redirectList]{},
		rules: perList[[]rule]{}, guardedRules: perList[[]guardedRule]{}, checkSettings: checkSettings{},
		credentials: map[*Access]ownCredentials{}, users: userSets{}, pages: pageCache{}, texts: map[string]string{},
	}
	s.faults.byPath = map[string]sitefile.Fault{}
	for list := range addressLists(hosts) {
		s.addresses.Add(list.items)
	}
	return s
}

// intern returns the first string that it was given with the same text.
func (s *shared) intern(text string) string {
	if _, known := s.texts[text]; !known {
		s.texts[text] = text
	}
	return s.texts[text]
}

// listID is the same for all uses of one list.
type listID struct {
	first  any // a pointer to the first item
	length int
}

func idOf[T any](list []T) listID {
	if len(list) == 0 {
		return listID{}
	}
	return listID{&list[0], len(list)}
}

// perList holds a result for each list.
type perList[V any] map[listID]V

// once returns what compute has made of a list, and calls it only for the list's first use.
func once[T, V any](results perList[V], list []T, compute func([]T) V) V {
	if len(list) == 0 {
		return compute(list) // nil and [] have the same ID
	}
	result, known := results[idOf(list)]
	if !known {
		result = compute(list)
		results[idOf(list)] = result
	}
	return result
}

// seenSet holds the lists that have had their first use.
type seenSet map[any]bool

func (s seenSet) isFirstUse(id any) bool {
	first := !s[id]
	s[id] = true
	return first
}

// AddressSets holds compiled lists of addresses. After the last Add it is safe for concurrent use.
type AddressSets map[listID]Addresses

// Add compiles a list, unless it has been added before, and returns it as NewAddresses does.
func (s AddressSets) Add(list []string) Addresses {
	set := s.of(list)
	if len(list) > 0 {
		s[idOf(list)] = set
	}
	return set
}

// of is like Add, but does not change s, which may be nil.
func (s AddressSets) of(list []string) Addresses {
	if set, known := s[idOf(list)]; known {
		return set
	}
	return NewAddresses(list)
}

// An addressList is a list of addresses and networks, with the place of its first use.
type addressList struct {
	block, key string // such as "[0].routes[2]" and "access.deny"
	items      []string
}

func (l addressList) path() string { return l.block + "." + l.key }

func (l addressList) itemPath(i int) string { return l.path() + "[" + strconv.Itoa(i) + "]" }

// addressLists yields each list of addresses that is not empty once.
func addressLists(hosts []Host) iter.Seq[addressList] {
	return func(yield func(addressList) bool) {
		seen := seenSet{}
		more := true
		for i := 0; more && i < len(hosts); i++ {
			hosts[i].eachAddressList(fmt.Sprintf("[%d]", i), seen, func(list addressList) {
				if more && len(list.items) > 0 && seen.isFirstUse(idOf(list.items)) {
					more = yield(list)
				}
			})
		}
	}
}

func (h *Host) eachAddressList(at string, seen seenSet, visit func(addressList)) {
	visitWhen := func(at string, w *When) {
		visit(addressList{at, "when.clients", w.Clients})
		visit(addressList{at, "when.not.clients", w.Not.Clients})
	}
	if seen.isFirstUse(idOf(h.Redirects)) {
		for i := range h.Redirects {
			visitWhen(at+".redirects["+strconv.Itoa(i)+"]", &h.Redirects[i].When)
		}
	}
	h.eachPolicy(at, func(at string, p *Policy) {
		visit(addressList{at, "access.allow", p.Access.Allow})
		visit(addressList{at, "access.deny", p.Access.Deny})
		visit(addressList{at, "purge_from", p.PurgeFrom})
	})
	for i := range h.Rules {
		visitWhen(at+".rules["+strconv.Itoa(i)+"]", &h.Rules[i].When)
	}
}

// eachPolicy is like Policies, with the path of each.
func (h *Host) eachPolicy(at string, visit func(at string, p *Policy)) {
	visit(at, &h.Policy)
	for i := range h.Routes {
		visit(at+".routes["+strconv.Itoa(i)+"]", &h.Routes[i].Policy)
	}
	for i := range h.Rules {
		visit(at+".rules["+strconv.Itoa(i)+"]", &h.Rules[i].Policy)
	}
}

func (l addressList) validate(r reporter) {
	if len(l.items) > accessListMax {
		r.add(l.path(), "too many networks (%d): the limit is %d", len(l.items), accessListMax)
		return
	}
	for i, text := range l.items {
		if problem := NetworkProblem(text); problem != "" {
			r.add(l.itemPath(i), "%s", problem)
		}
	}
}

func (l addressList) warn(r reporter) {
	if !strings.HasPrefix(l.key, "access.") {
		return
	}
	for i, text := range l.items {
		if isUnspecified(text) {
			r.add(l.itemPath(i), unspecifiedProblem, text)
		}
	}
}

// joinLists returns the items of all lists, and takes each list once.
func joinLists(lists [][]string) (all []string) {
	seen := seenSet{}
	for _, list := range lists {
		if seen.isFirstUse(idOf(list)) {
			all = append(all, list...)
		}
	}
	return all
}
