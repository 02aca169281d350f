package message

import (
	"context"
	"net"
	"net/http"

	"edgecdn/internal/trace"
)

type requestKey struct{}

// Context is what NewContext returns, to be used again by who knows that nobody else
// does.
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

// watcher is a context that can tell one of its end without an allocation.
type watcher interface {
	Watch(stop func()) bool
	Unwatch() bool
}

// Watch has stop called when the context ends, as context.AfterFunc would, where what is
// below can do that and does not for another.
func (c *Context) Watch(stop func()) bool {
	w, ok := c.Context.(watcher)
	return ok && w.Watch(stop)
}

// Unwatch takes Watch back, after it has returned true. It says whether stop has not
// been called and will not be.
func (c *Context) Unwatch() bool { return c.Context.(watcher).Unwatch() }

// NewContext returns a context that carries r to the general path's handler.
func NewContext(ctx context.Context, r *Request) context.Context {
	return &Context{ctx, r}
}

// FromContext returns the Request that an engine put there, or nil.
func FromContext(ctx context.Context) *Request {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r
}
