package memory

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestForcedCollectionsTakeASixthOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		requests := make(chan struct{})
		go func() {
			for ctx.Err() == nil {
				<-time.After(measureIntervalMin)
				signal(requests)
			}
		}()
		var collecting time.Duration
		collectOnRequest(ctx, requests, func() {
			<-time.After(time.Second)
			collecting += time.Second
		})
		<-time.After(measureIntervalMin) // the requests end
		synctest.Wait()
		if collecting != 10*time.Second {
			t.Errorf("collections took %v of a minute, want 10s", collecting)
		}
	})
}
