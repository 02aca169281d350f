package policy

// groups.go parses groups (cache tags): Cache-Groups (RFC 9875), Surrogate-Key and Cache-Tag.

import (
	"slices"
	"strings"

	"github.com/dunglas/httpsfv"

	"edgecdn/request/message"
)

// A response whose groups exceed these limits is not stored, since a purge could miss it.
const (
	groupBytesMax = 16 << 10
	// GroupsMax limits a response's groups, which share the 4,096 labels of a stored record with the
	// path prefixes. Only groups that average 4 bytes or less reach this limit before groupBytesMax.
	GroupsMax = 4000
)

// Groups returns a response's distinct groups, and false if they exceed the limits. An invalid
// Cache-Groups is ignored (RFC 9875 2). more lists the route's additional group headers.
func Groups(fields []message.Field, more []string) (groups []string, ok bool) {
	bytes := 0
	seen := map[string]bool{}
	add := func(group string) {
		if group != "" && !seen[group] {
			seen[group] = true
			groups = append(groups, group)
			bytes += len(group)
		}
	}
	for _, f := range fields {
		switch f.Name {
		case "surrogate-key":
			for group := range strings.FieldsSeq(f.Value) {
				add(group)
			}
		case "cache-tag":
			for group := range strings.SplitSeq(f.Value, ",") {
				add(strings.Trim(group, " \t"))
			}
		default:
			if slices.Contains(more, f.Name) {
				for group := range strings.FieldsFuncSeq(f.Value, isGroupSeparator) {
					add(group)
				}
			}
		}
		if len(groups) > GroupsMax || bytes > groupBytesMax {
			return nil, false
		}
	}
	for _, group := range ParseGroupList(message.Values(fields, "cache-groups")) {
		add(group)
	}
	return groups, len(groups) <= GroupsMax && bytes <= groupBytesMax
}

func isGroupSeparator(c rune) bool { return c == ' ' || c == '\t' || c == ',' }

// ParseGroupList returns the strings in a structured field list (RFC 9875 2), or nil if it is invalid.
func ParseGroupList(values []string) (groups []string) {
	if values == nil {
		return nil
	}
	list, err := httpsfv.UnmarshalList(values)
	if err != nil {
		return nil
	}
	for _, member := range list {
		if item, ok := member.(httpsfv.Item); ok {
			if group, ok := item.Value.(string); ok && group != "" {
				groups = append(groups, group)
			}
		}
	}
	return groups
}

// keepsGroups reports whether fields has all of p's groups. A 304 that removes a group cannot renew p:
// a concurrent purge of that group would miss it.
func keepsGroups(p *Response, fields []message.Field, more []string) bool {
	groups, _ := Groups(fields, more)
	before, _ := Groups(p.fields.list(), more)
	sorted := slices.Sorted(slices.Values(groups))
	return !slices.ContainsFunc(before, func(group string) bool {
		_, found := slices.BinarySearch(sorted, group)
		return !found
	})
}
