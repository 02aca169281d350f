package cache

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestReloadsCannotFloodTheOrigin(t *testing.T) {
	for name, c := range map[string]struct {
		cookies    int // number of clients with a cookie, out of 20
		unstorable bool
	}{"guests": {}, "with cookies": {cookies: 20}, "mixed": {cookies: 10}, "unstorable": {unstorable: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, route.Host{}, false)
				b.splitByCookie(nil, staticFile("index"))
				b.getFile()
				b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
					if time.Sleep(50 * time.Millisecond); c.unstorable {
						return scriptedResponse([]byte("200\nCache-Control: private\n\nindex"))(r)
					}
					return staticFile("index")(r)
				}
				var clients sync.WaitGroup
				for i := range 20 {
					fields := []message.Field{{"cache-control", "no-cache"}}
					if i >= 20-c.cookies {
						fields = append(fields, sessionCookie)
					}
					clients.Go(func() {
						time.Sleep(time.Duration(i) * time.Millisecond)
						for start := time.Now(); time.Since(start) < 4900*time.Millisecond; time.Sleep(100 * time.Millisecond) {
							r := b.request("GET", "/file", fields...)
							if w := b.do(context.Background(), r); w.body.String() != "index" {
								t.Errorf("got %d %q", w.status, &w.body)
							}
						}
					})
				}
				clients.Wait()
				if err := b.origin.check("requests", "6", ""); err != nil { // the miss, and one reload per second
					t.Error(err)
				}
			})
		})
	}
}
