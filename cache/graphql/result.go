package graphql

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
)

// ReadResult reports whether a response body has data and no errors, and returns the
// sorted values of __typename in the data. It does not decode or copy the body, so its
// memory depends only on the number of distinct types.
func ReadResult(body []byte) (types []string, ok bool) {
	if !json.Valid(body) { // everything below relies on this
		return nil, false
	}
	found, depth, inData := map[string]bool{}, 0, false
	for i := 0; i < len(body); i++ {
		switch body[i] {
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case '"':
			name := leadingString(body[i:])
			i += len(name) - 1
			if depth != 1 && (!inData || string(name) != `"__typename"`) {
				continue
			}
			value, isMember := bytes.CutPrefix(skipSpace(body[i+1:]), []byte(":"))
			switch value = skipSpace(value); {
			case !isMember:
			case depth == 1:
				inData = hasName(name, "data")
				if inData && value[0] != '{' || hasName(name, "errors") && !isEmptyList(value) {
					return nil, false
				}
				ok = ok || inData
			case value[0] == '"':
				if t := value[1 : len(leadingString(value))-1]; !found[string(t)] && isName(string(t)) {
					found[string(t)] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(found)), ok
}

// leadingString returns the JSON string at the start of b, with its quotes.
func leadingString(b []byte) []byte {
	end := 1
	for ; b[end] != '"'; end++ {
		if b[end] == '\\' {
			end++
		}
	}
	return b[:end+1]
}

func skipSpace(b []byte) []byte {
	for len(b) > 0 && b[0] <= ' ' {
		b = b[1:]
	}
	return b
}

// hasName reports whether a quoted member name equals want. It ignores case, as some clients do.
func hasName(quoted []byte, want string) bool {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return bytes.EqualFold(quoted[1:len(quoted)-1], []byte(want))
	}
	var name string
	return json.Unmarshal(quoted, &name) == nil && bytes.EqualFold([]byte(name), []byte(want))
}

// isEmptyList reports whether value starts with null or [].
func isEmptyList(value []byte) bool {
	return value[0] == 'n' || value[0] == '[' && skipSpace(value[1:])[0] == ']'
}
