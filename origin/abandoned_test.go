package origin

import (
	"context"
	"errors"
	"io"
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

// Each call reaches its deadline after a second.
func TestCallThatWaitedForItsClientIsNotAbandoned(t *testing.T) {
	for name, tt := range map[string]struct {
		bodyEnds time.Duration
		unread   bool // as during a dial
		expect   bool
		want     bool
	}{
		"the message came at once":       {bodyEnds: time.Millisecond, want: true},
		"edge had no connection":         {unread: true, want: true},
		"it came at the last moment":     {bodyEnds: 990 * time.Millisecond},
		"it is held back":                {bodyEnds: time.Minute},
		"edge waited for a 100 Continue": {unread: true, expect: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			source, client := io.Pipe()
			defer client.Close()
			defer time.AfterFunc(tt.bodyEnds, func() { client.Close() }).Stop()
			c := &call{body: &replayBody{source: source}}
			c.Request = new(http.Request).WithContext(ctx)
			c.isGRPC = true
			if tt.expect {
				c.Fields = []Field{{"expect", "100-continue"}}
			}
			sent := &attempt{start: time.Now(), elapsed: time.Second}
			if !tt.unread {
				go io.Copy(io.Discard, c.body.reader())
			}
			<-ctx.Done()
			want(t, name, c.wasAbandoned(sent), tt.want)
		})
	}
}

// Each call has waited for a second.
func TestWhichCallsExpiredAtTheEndpoint(t *testing.T) {
	for name, tt := range map[string]struct {
		status string
		left   time.Duration // until the deadline
		want   bool
	}{
		"DEADLINE_EXCEEDED at the deadline": {status: "4", want: true},
		"just before it":                    {status: "4", left: time.Millisecond, want: true},
		"long before it":                    {status: "4", left: time.Second},
		"another status":                    {status: "5"},
		"a header without a status":         {},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), tt.left)
			defer cancel()
			c := new(call)
			c.Request = new(http.Request).WithContext(ctx)
			c.isGRPC = true
			resp := &http.Response{Header: http.Header{"Grpc-Status": {tt.status}}}
			want(t, name, c.expiredAtEndpoint(&attempt{resp: resp, elapsed: time.Second}), tt.want)
		})
	}
}
