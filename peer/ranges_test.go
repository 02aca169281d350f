package peer

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

func TestPrivateRangeIsRequestedOnce(t *testing.T) {
	body := noise(3 << 20)
	for span, want := range map[string]string{"5-2500000": body[5:2500001], "1500000-": body[1500000:]} {
		t.Run(span, func(t *testing.T) {
			s, asker, owner := pair(t, "", func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Cache-Control", "private")
				file(`"1"`, body)(w, r)
			})
			if got := asker.get(owner.targets("/", 1)[0], "Range: bytes="+span); got != "206 "+want {
				t.Errorf("bytes %s: got %d bytes, %.4q", span, len(got), got)
			}
			s.expectFetches(1)
		})
	}
}

func TestOwnerNoticesAReplacedFileBeforeTheHeader(t *testing.T) {
	var version atomic.Value
	version.Store("a")
	_, asker, owner := pair(t, "", func(w http.ResponseWriter, r *http.Request) {
		v := version.Load().(string)
		file(`"`+v+`"`, strings.Repeat(v, 2<<20))(w, r)
	})
	target := owner.targets("/", 1)[0]
	owner.get(target, "Range: bytes=0-1048575") // its last byte arrives after the slice is stored
	version.Store("b")
	if got := asker.get(target); got != "200 "+strings.Repeat("b", 2<<20) {
		t.Errorf("got %d bytes, %.8q", len(got), got)
	}
}
