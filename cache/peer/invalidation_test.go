package peer

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"edgecdn/cache"
	"edgecdn/request/message"
)

func TestOneOriginLeavesRoomForInvalidationsOfOthers(t *testing.T) {
	queued := new(queuedMessage)
	p := &Peers{outbox: outbox{messageByNode: map[string]*queuedMessage{"unreachable": queued}}}
	invalidate := func(origin, url string) {
		p.Invalidate(origin, cache.Invalidation{Kind: cache.InvalidateURL, Name: url})
	}
	for range queuedBytesMax / 16 {
		invalidate("flooded", "https://a.test/x")
	}
	dropped := p.stats.InvalidationsDropped.Load()
	invalidate("quiet", "https://b.test/changed")
	if dropped == 0 || !strings.HasSuffix(string(queued.entries), "https://b.test/changed") {
		t.Errorf("after %d dropped invalidations, that of another origin was not queued", dropped)
	}
	for range queuedBytesMax / 16 {
		invalidate("", "https://c.test/x")
	}
	if len(queued.entries) > queuedBytesMax {
		t.Errorf("%d bytes are queued, which do not fit into a message", len(queued.entries))
	}
}

func TestWriteOfLoggedInUserInvalidatesOtherNodes(t *testing.T) {
	var version atomic.Int64
	const host = "access: {ask: {origin: o, copy: [Remote-User]}}"
	_, requester, owner := startOwnerAndRequester(t, host, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, version.Load())
	})
	owner.expectBody("0")
	version.Store(1)
	write := requester.request("DELETE", path, nil)
	write.Route = new(*write.Route)
	write.Route.Bypass = true // as package access does when the login service names a user
	ctx := message.NewContext(t.Context(), write)
	requester.cache.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "DELETE", path, nil))
	requester.expectBody("1")
	eventually(t, "the owner is told", func() bool {
		resp := owner.sendRequest("GET", path)
		defer resp.Body.Close()
		return string(must(io.ReadAll(resp.Body))) == "1"
	})
}
