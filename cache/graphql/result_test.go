package graphql

import (
	"encoding/json"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestReadResultDoesNotCopyTheBody(t *testing.T) {
	body := []byte(`{"data":{"posts":[` + strings.Repeat(`{"__typename":"Post","title":"a \"b\" \\"},`, 30000) + `{}]},"extensions":{"__typename":"Cost"}}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	types, ok := ReadResult(body)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; !ok || !slices.Equal(types, []string{"Post"}) || used > 64<<10 {
		t.Errorf("%q, %v, %d bytes allocated", types, ok, used)
	}
}

// If ReadResult accepts a body, a JSON decoder must also find data and no errors in it.
func FuzzReadResult(f *testing.F) {
	for body, want := range map[string]bool{
		` { "errors" : [ ] , "d\u0061ta" : { } } `: true, `{"a":"errors","errors":null,"data":{"a":["__typename"],"__typename":1}}`: true,
		`{"data":{},"err\u006frs":[{}]}`: false, `{"data":{},"Errors":[{}]}`: false, `{"errors":[{}],"data":{},"errors":[]}`: false,
		`[{"data":{}}]`: false, `["data"]`: false, `"data"`: false, `{"data":{},"data":null}`: false, `{"a":{"data":{}}}`: false,
	} {
		if _, ok := ReadResult([]byte(body)); ok != want {
			f.Errorf("%s: %v", body, ok)
		}
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var result struct {
			Data   map[string]json.RawMessage
			Errors []json.RawMessage
		}
		if _, ok := ReadResult(body); ok && (json.Unmarshal(body, &result) != nil || result.Data == nil || len(result.Errors) > 0) {
			t.Errorf("%q is accepted", body)
		}
	})
}
