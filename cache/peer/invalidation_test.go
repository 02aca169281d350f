package peer

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"edgecdn/request/message"
)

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
