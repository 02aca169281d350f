package route

// redirect_index.go finds the redirects that may match a path, so that a long list costs a request no more than a
// short one.

import (
	"slices"
	"strings"
)

const (
	redirectsMax = 10_000
	// comparedRedirectsMax limits the redirects of one exact path, and those without any.
	comparedRedirectsMax = 1_000
)

// redirectIndex holds positions in Host.Redirects, in ascending order.
type redirectIndex struct {
	byPath map[string][]int
	others []int // may match any path
	// testingHeaders has those with a condition on a header or cookie.
	testingHeaders []int
	hasPersonal    bool // a redirect depends on the visitor
}

func indexRedirects(redirects []Redirect) *redirectIndex {
	index := new(redirectIndex)
	for i := range redirects {
		if w := &redirects[i].When; len(w.Headers)+len(w.Cookies)+len(w.Not.Headers)+len(w.Not.Cookies) > 0 {
			index.testingHeaders = append(index.testingHeaders, i)
		}
		paths := redirects[i].exactPaths()
		if paths == nil {
			index.others = append(index.others, i)
		} else if index.byPath == nil {
			index.byPath = map[string][]int{}
		}
		for _, path := range paths {
			index.byPath[path] = append(index.byPath[path], i)
		}
	}
	return index
}

// exactPaths returns all paths that r can match, or nil if it has wildcards or no path.
func (r *Redirect) exactPaths() []string {
	isPattern := func(path string) bool { return !strings.HasPrefix(path, "/") || strings.ContainsAny(path, "*#") }
	switch {
	case !isPattern(r.Path):
		return []string{r.Path}
	case len(r.When.Path) > 0 && !slices.ContainsFunc(r.When.Path, isPattern):
		return r.When.Path
	}
	return nil
}

// candidates iterates over the redirects for one path, in the order of the configuration.
type candidates struct{ exact, others []int }

func (c *candidates) next() (position int, ok bool) {
	list := &c.exact
	if len(c.exact) == 0 || (len(c.others) > 0 && c.others[0] < c.exact[0]) {
		list = &c.others
	}
	if len(*list) == 0 {
		return 0, false
	}
	position = (*list)[0]
	*list = (*list)[1:]
	return position, true
}

func (index *redirectIndex) validate(at string, r reporter) {
	const tooMany = "too many redirects %s (%d): the limit is %d"
	if n := len(index.others); n > comparedRedirectsMax {
		r.add(at, tooMany, "without an exact path", n, comparedRedirectsMax)
	}
	for path, positions := range index.byPath {
		if len(positions) > comparedRedirectsMax {
			r.add(at, tooMany, "of "+path, len(positions), comparedRedirectsMax)
		}
	}
}
