package policy

// groups.go reads the labels that purges by group name (RFC 9875 Cache-Groups,
// and the older Surrogate-Key and Cache-Tag).

import (
	"slices"
	"strings"

	"github.com/dunglas/httpsfv"

	"edgecdn/message"
)

// Bounds of the groups of one response; over them it is not stored, since a purge
// could miss it.
const (
	GroupsMax     = 128
	groupBytesMax = 16 << 10
)

// Groups returns the groups that a response names, without duplicates; false
// when there are too many. A Cache-Groups that is not a list of strings is
// ignored (RFC 9875 2). more are fields of the route's own that name groups.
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

// PurgedGroups returns the groups that a PURGE names in the fields of its route.
func PurgedGroups(r *message.Request) (groups []string) {
	for _, f := range r.Fields {
		if slices.Contains(r.Route.Groups, f.Name) {
			groups = slices.AppendSeq(groups, strings.FieldsFuncSeq(f.Value, isGroupSeparator))
		}
	}
	return groups
}

// ParseGroupList returns the groups of a list of strings (RFC 9875 2); none where it is
// another list.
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

// inGroupsOf says whether all groups of a stored response are among the given ones.
// A 304 that takes a response out of a group cannot renew it: a purge of the group
// that came meanwhile would miss it.
func inGroupsOf(p *Response, groups, more []string) bool {
	before, _ := Groups(p.fields.list(), more)
	return containsAll(groups, before)
}
