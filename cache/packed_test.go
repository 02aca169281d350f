package cache

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

func TestPackedFieldsReadBack(t *testing.T) {
	var fields []Field
	for i := range 200 { // counts of one and two bytes, lengths of one to three
		packed := pack(fields)
		if !slices.Equal(packed.list(), fields) {
			t.Fatalf("%d fields are not read back", i)
		}
		encoded := packed.appendEncoded(nil)
		if !bytes.Equal(encoded, appendFields(nil, fields)) {
			t.Fatalf("%d fields are not in the stored format", i)
		}
		whole, cut := decoder{rest: text(encoded)}, decoder{rest: text(encoded[:len(encoded)-1])}
		if whole.packedFields() != packed || !cut.packedFields().empty() || cut.err == nil {
			t.Fatalf("%d fields: whole %v, cut short %v", i, whole.err, cut.err)
		}
		length := i
		if i == 150 {
			length = 20_000
		}
		fields = append(fields, Field{strings.Repeat("n", i+1), strings.Repeat("v", length)})
	}
}
