package admin

import (
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"edgecdn/cache/preload"
	"edgecdn/purge"
)

func TestCountItems(t *testing.T) {
	for text, want := range map[string]int{
		`{"a":1,"b":2}`: 0, `{"a":[1,2],"b":{"c":3}}`: 3, `{"a":[{"b":1,"c":[2,3]},{}]}`: 2, `{"a,[":["\",]","\\",","]}`: 3,
	} {
		if got := countItems(text, 2); got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
	}
}

func TestLongListsAreRefusedBeforeDecoding(t *testing.T) {
	list := "[" + strings.Repeat(`"",`, 2*bodyItemsMax) + `""]`
	files, urls := `{"files":`+strings.ReplaceAll(list, `""`, "{}")+"}", `{"urls":`+list+"}"
	for name, refuses := range map[string]func() bool{
		"files": func() bool {
			_, err := readFileList(httptest.NewRequest("POST", "/", strings.NewReader(files)))
			return err != nil && strings.Contains(err.Error(), errTooManyItems.Error())
		},
		"preload": func() bool { return decodePreload(strings.NewReader(urls), new(preload.Request)) == errTooManyItems },
		"purge": func() bool {
			var p purgeBody
			p.decodeTargets("urls", purge.URL, []byte(list))
			return p.Targets == nil
		},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		refused := refuses()
		runtime.ReadMemStats(&after)
		if used := int(after.TotalAlloc - before.TotalAlloc); !refused || used > 12*len(list) {
			t.Errorf("%s: refused: %v, %d bytes allocated for a list of %d", name, refused, used, len(list))
		}
	}
}
