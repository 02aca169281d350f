// Package discarded carries the caching restrictions of discarded responses over to the
// response that replaces them.
//
// With try or a fallback, the final response was chosen by the earlier ones. If a 404 was
// private, or varied by a cookie, then another visitor might have received a page instead.
package discarded

import (
	"slices"
	"strings"
)

type field = struct{ Name, Value string }

// Headers collects the restrictions of discarded responses. The zero value has none.
type Headers struct {
	directives []string // private, no-store
	vary       []string
}

// Add records the header of a discarded response. Names must be in lower case.
func (h *Headers) Add(fields []field) {
	for _, f := range fields {
		for member := range strings.SplitSeq(f.Value, ",") {
			member, _, _ = strings.Cut(member, "=")
			member = strings.TrimSpace(member)
			switch {
			case f.Name == "vary" && member != "" && !strings.EqualFold(member, "accept-encoding"):
				h.vary = append(h.vary, member)
			case controlsCaching(f.Name):
				member = strings.ToLower(member)
				if (member == "private" || member == "no-store") && !slices.Contains(h.directives, member) {
					h.directives = append(h.directives, member)
				}
			}
		}
	}
}

// ApplyTo returns the header of the final response with the restrictions added. It may
// modify fields.
func (h *Headers) ApplyTo(fields []field) []field {
	if len(h.vary) > 0 {
		fields = append(fields, field{"vary", strings.Join(h.vary, ", ")})
	}
	if len(h.directives) == 0 {
		return fields
	}
	directives := slices.Clone(h.directives)
	for _, f := range fields {
		if f.Name != "cache-control" {
			continue
		}
		for member := range strings.SplitSeq(f.Value, ",") {
			if member = strings.TrimSpace(member); !strings.EqualFold(member, "public") && !slices.Contains(h.directives, member) {
				directives = append(directives, member)
			}
		}
	}
	// A targeted header such as CDN-Cache-Control would override Cache-Control.
	fields = slices.DeleteFunc(fields, func(f field) bool { return controlsCaching(f.Name) })
	return append(fields, field{"cache-control", strings.Join(directives, ", ")})
}

func controlsCaching(name string) bool {
	return strings.HasSuffix(name, "cache-control") || name == "surrogate-control" || name == "edge-control"
}
