package route

// nesting.go finds the routes that enclose a route.

import "strings"

// routeIndex maps each route pattern to its index in Host.Routes.
type routeIndex map[string]int

func newRouteIndex(routes []Path) routeIndex {
	n := make(routeIndex, len(routes))
	for i := range routes {
		n[routes[i].Path] = i
	}
	return n
}

// enclosingChain returns the routes that enclose a pattern, outermost first, and then the route with
// that pattern.
func (n routeIndex) enclosingChain(pattern string) (indexes []int) {
	add := func(pattern string) {
		if i, ok := n[pattern]; ok {
			indexes = append(indexes, i)
		}
	}
	path, isPrefix := strings.CutSuffix(pattern, "/*")
	for end := range len(path) + 1 {
		if end == len(path) || path[end] == '/' {
			add(path[:end] + "/*")
		}
	}
	if !isPrefix {
		add(pattern)
	}
	return indexes
}
