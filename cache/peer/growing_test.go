package peer

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// The segment is larger than a copy from its owner may usually be.
func TestPartsOfGrowingSegmentThroughOwner(t *testing.T) {
	body := randomString(6 << 20)
	ended, end := context.WithCancel(t.Context())
	defer end()
	s, requester, _ := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
		if span, ok := strings.CutPrefix(r.Header.Get("Range"), "bytes="); ok {
			w.Header().Set("Content-Range", "bytes "+span+"/*")
			w.WriteHeader(http.StatusPartialContent)
		} else {
			io.WriteString(w, body)
		}
		w.(http.Flusher).Flush()
		<-ended.Done()
	})
	for _, at := range []int{5 << 20, 10, 2 << 20} {
		requester.expectBody(body[at:at+100], fmt.Sprintf("Range: bytes=%d-%d", at, at+99))
	}
	requester.expectResults("miss=1")
	s.expectFetches(2) // the first range, and the whole
}
