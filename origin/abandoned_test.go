package origin

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// Each request has waited for ten seconds.
func TestWhichRequestsAreAbandoned(t *testing.T) {
	const waited = 10 * time.Second
	for name, tt := range map[string]struct {
		deadline             time.Duration // 0 for none
		cause                error         // nil if the request is not canceled
		grpc, upload, events bool
		want                 bool
	}{
		"the client left":                 {cause: context.Canceled, want: true},
		"the client still waits":          {},
		"edge ended the fetch":            {cause: errors.New("a peer was faster")},
		"an upload":                       {cause: context.Canceled, upload: true},
		"an event stream":                 {cause: context.Canceled, events: true},
		"gRPC at its deadline":            {deadline: waited, grpc: true, upload: true, want: true},
		"gRPC canceled near its deadline": {deadline: waited + time.Millisecond, cause: context.Canceled, grpc: true, want: true},
		"gRPC canceled early":             {deadline: time.Minute, cause: context.Canceled, grpc: true},
		"gRPC without a deadline":         {cause: context.Canceled, grpc: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			if tt.deadline > 0 {
				var stop context.CancelFunc
				ctx, stop = context.WithTimeout(ctx, tt.deadline)
				defer stop()
			}
			time.Sleep(waited)
			if tt.cause != nil {
				cancel(tt.cause)
			}
			c := new(call)
			c.Request = new(http.Request).WithContext(ctx)
			c.isGRPC = tt.grpc
			c.user.Upload = tt.upload
			c.acceptsEvents = tt.events
			synctest.Wait()
			want(t, name, c.wasAbandoned(&attempt{elapsed: waited}), tt.want)
		})
	}
}
