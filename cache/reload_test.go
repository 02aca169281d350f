package cache

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/message"
	"edgecdn/route"
)

func TestReloadsCannotFloodTheOrigin(t *testing.T) {
	for name, fields := range map[string][]message.Field{"guests": nil, "with cookies": {annsCookie}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBed(t, route.Host{}, false)
				b.origin.answers[""] = func(r *http.Request) (*http.Response, error) {
					time.Sleep(50 * time.Millisecond)
					return staticFile("index")(r)
				}
				b.getFile()
				var clients sync.WaitGroup
				for range 20 {
					clients.Go(func() {
						for start := time.Now(); time.Since(start) < 5*time.Second; time.Sleep(100 * time.Millisecond) {
							r := b.request("GET", "/file", append([]message.Field{{"cache-control", "no-cache"}}, fields...)...)
							if w := b.do(context.Background(), r); w.body.String() != "index" {
								t.Errorf("got %d %q", w.status, &w.body)
							}
						}
					})
				}
				clients.Wait()
				if err := b.origin.check("requests", "6", ""); err != nil { // the miss, and one in each second
					t.Error(err)
				}
			})
		})
	}
}
