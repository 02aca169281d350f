package cache

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestFailedRefreshesAreObserved(t *testing.T) {
	for _, directive := range []string{"stale-if-error", "stale-while-revalidate"} {
		synctest.Test(t, func(t *testing.T) {
			b, got := newFixture(t, route.Host{}, false), ""
			b.cache.observeFill = func(r *message.Request, status int, isRefresh bool) { got += fmt.Sprintln(r.Target, status, isRefresh) }
			get := func(target, response string) {
				b.origin.handlers[""] = scriptedResponse([]byte(response))
				b.do(t.Context(), b.request("GET", target))
				<-time.After(2 * time.Second)
				synctest.Wait()
			}
			get("/a", "200\nCache-Control: max-age=1, "+directive+"=60\n\npage")
			get("/a", "500\n\nerror")
			get("/b", "500\n\nerror")
			if want := "/a 200 false\n/a 500 true\n/b 500 false\n"; got != want {
				t.Errorf("%s: got\n%swant\n%s", directive, got, want)
			}
		})
	}
}
