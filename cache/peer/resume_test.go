package peer

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

// The body that breaks off is public. The member's own file has the same size and ETag.
func TestSharedBodyIsNotResumedWithAMembersBytes(t *testing.T) {
	const size = 1 << 20
	var requests atomic.Int32
	_, requester, _ := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"1"`)
		w.Header().Set("Content-Type", "application/zip")
		w.Header().Set("Content-Length", strconv.Itoa(size))
		if r.Header.Get("Range") != "" && r.Header.Get("Cookie") != "" {
			io.WriteString(w, strings.Repeat("m", size))
			return
		}
		w.Header().Set("Cache-Control", "public, max-age=600")
		if requests.Add(1) > 1 {
			io.WriteString(w, strings.Repeat("p", size))
			return
		}
		io.WriteString(w, strings.Repeat("p", size/2))
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})
	req := must(http.NewRequest("GET", requester.frontendServer.URL+path, nil))
	req.Header.Set("Cookie", "id=ann")
	if resp, err := requester.frontendServer.Client().Do(req); err == nil {
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
	requester.expectBody(strings.Repeat("p", size))
}
