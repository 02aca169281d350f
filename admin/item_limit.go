package admin

import "fmt"

// bodyItemsMax limits the items in all lists of a request body before it is decoded: an item
// of three bytes can take a hundred in memory. Packages publish and preload apply their own,
// lower limits to the decoded lists.
const bodyItemsMax = 200_000

var errTooManyItems = fmt.Errorf("the body lists more than %d items", bodyItemsMax)

// checkItemLimit applies bodyItemsMax to the lists and maps in a JSON object.
func checkItemLimit[T string | []byte](object T) error {
	if countItems(object, 2) > bodyItemsMax {
		return errTooManyItems
	}
	return nil
}

// countItems counts the elements of all JSON arrays and objects at a nesting level, 1 being
// the outermost. An empty array or object counts as one. It neither validates nor allocates.
func countItems[T string | []byte](text T, level int) (n int) {
	depth, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == ']' || c == '}':
			depth--
		case c == '[' || c == '{':
			depth++
			fallthrough
		case c == ',':
			if depth == level {
				n++
			}
		}
	}
	return n
}
