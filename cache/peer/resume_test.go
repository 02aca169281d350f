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
	for name, member := range map[string]memberResponse{
		"no permission":        {credential: "Cookie"},
		"private":              {"Cookie", "private", "Cookie"},
		"copy for each cookie": {"Cookie", "max-age=600", "Cookie"},
		"copy for each key":    {"X-Api-Key", "max-age=600", "X-Api-Key"},
		"private for a header": {"X-Plan", "private", ""},
	} {
		t.Run(name, func(t *testing.T) { interruptSharedBody(t, member) })
	}
}

// memberResponse has the request header that identifies a member, and two headers of the member's own file.
type memberResponse struct{ credential, cacheControl, vary string }

func interruptSharedBody(t *testing.T, member memberResponse) {
	const size = 1 << 20
	var requests atomic.Int32
	_, requester, _ := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"1"`)
		w.Header().Set("Content-Type", "application/zip")
		w.Header().Set("Content-Length", strconv.Itoa(size))
		if r.Header.Get("Range") != "" && r.Header.Get(member.credential) != "" {
			w.Header()["Cache-Control"] = strings.Fields(member.cacheControl)
			w.Header()["Vary"] = strings.Fields(member.vary)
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
	req.Header.Set(member.credential, "id=ann")
	if resp, err := requester.frontendServer.Client().Do(req); err == nil {
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
	requester.expectBody(strings.Repeat("p", size))
}
