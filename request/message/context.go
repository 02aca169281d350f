package message

import (
	"context"
	"net"
	"net/http"

	"edgecdn/internal/trace"
)

type requestKey struct{}

// Context carries a Request. An engine may reuse one that nothing else refers to.
type Context struct {
	context.Context
	Request *Request
}

// Value implements context.Context.
func (c *Context) Value(key any) any {
	switch key {
	case requestKey{}:
		return c.Request
	case trace.Key{}:
		return c.Request.Trace
	case http.LocalAddrContextKey:
		if c.Request.Local.IsValid() {
			return net.TCPAddrFromAddrPort(c.Request.Local)
		}
	}
	return c.Context.Value(key)
}

// cancelWatcher is a context that can report its cancellation without allocating.
type cancelWatcher interface {
	Watch(stop func()) bool
	Unwatch() bool
}

// Watch is context.AfterFunc without an allocation. It reports false if the parent context does not
// support that or already has a watcher.
func (c *Context) Watch(stop func()) bool {
	w, ok := c.Context.(cancelWatcher)
	return ok && w.Watch(stop)
}

// Unwatch undoes a successful Watch. It reports whether it prevented the call to stop.
func (c *Context) Unwatch() bool { return c.Context.(cancelWatcher).Unwatch() }

// NewContext returns a context that carries r to an http.Handler.
func NewContext(ctx context.Context, r *Request) context.Context {
	return &Context{ctx, r}
}

// FromContext returns the Request in ctx, or nil.
func FromContext(ctx context.Context) *Request {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r
}
