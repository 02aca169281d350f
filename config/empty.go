package config

// empty.go keeps a setting that is present but empty from opening anything. YAML has no value for a key whose last
// item is commented out, or whose template has looped over nothing.

import (
	"reflect"
	"regexp"
	"strings"
)

// restrictingKeys matches the keys whose absence allows more, or makes a test case expect less. Any other key without
// a value counts as omitted: as an empty list, deny or key.cookies would lift what a route inherits.
var restrictingKeys = regexp.MustCompile(`\]\.when(\.not)?(\.\w+)?$|\.access\.(allow|users|users_file|signed|ask)$|` +
	`\]\.(client_ca|methods|purge_from|upgrade|respond|hosts|expires)$|^origins\..*\.ca$|^admin\.tls$|` +
	`\.freshness\[\d+\]\.(status|types)$|^\[\d+\]\.(status|origin|target|bypass|ttl|response)$`)

const emptyProblem = "is empty: give it a value, or remove the key"

// decodeNull makes a list that restricts an empty list, and refuses any other restriction.
func (d *decoder) decodeNull(line int, path string, out reflect.Value) {
	switch {
	case !restrictingKeys.MatchString(path):
	case out.Kind() == reflect.Slice:
		out.Set(reflect.MakeSlice(out.Type(), 0, 0))
	default:
		d.decodeError(line, path, emptyProblem)
	}
}

// refuseEmpty refuses "" or {} for a restriction, which could not be told from an absent key.
func (d *decoder) refuseEmpty(line int, path string) {
	if restrictingKeys.MatchString(path) {
		d.decodeError(line, path, emptyProblem)
	}
}

// refuseEmptySecret refuses a condition such as "X-Key=${KEY}" whose variable is empty.
func (d *decoder) refuseEmptySecret(line int, path, written, expanded string) {
	_, value, hasValue := strings.Cut(expanded, "=")
	if hasValue && value == "" && strings.HasSuffix(written, "}") && conditionPath.MatchString(path) {
		d.decodeError(line, path, "the variable is empty, so any client could meet this condition: give the variable a value")
	}
}
