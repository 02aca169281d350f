package graphql

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
)

// typename cannot match inside a JSON string, where quotes are escaped.
var typename = regexp.MustCompile(`"__typename"\s*:\s*"(\w+)"`)

// ReadResult reports whether a response body has data and no errors, and returns the
// sorted values of __typename in the data.
func ReadResult(body []byte) (types []string, ok bool) {
	var result struct {
		Data   json.RawMessage
		Errors []struct{}
	}
	if json.Unmarshal(body, &result) != nil || len(result.Errors) > 0 || len(result.Data) == 0 || result.Data[0] != '{' {
		return nil, false
	}
	found := map[string]bool{}
	for _, match := range typename.FindAllSubmatch(result.Data, -1) {
		found[string(match[1])] = true
	}
	return slices.Sorted(maps.Keys(found)), true
}
