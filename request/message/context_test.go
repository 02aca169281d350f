package message

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"testing"

	"edgecdn/internal/trace"
)

func TestContextCarriesTheRequest(t *testing.T) {
	r := &Request{Trace: new(trace.Trace)}
	ctx := NewContext(context.WithValue(t.Context(), http.LocalAddrContextKey, "the parent's"), r)
	want(t, "request", FromContext(ctx), r)
	want(t, "request of another context", FromContext(t.Context()), nil)
	want(t, "trace", trace.From(ctx), r.Trace)
	want(t, "address on a Unix socket", ctx.Value(http.LocalAddrContextKey), "the parent's")
	r.Local = netip.MustParseAddrPort("192.0.2.1:443")
	want(t, "address", fmt.Sprint(ctx.Value(http.LocalAddrContextKey)), "192.0.2.1:443")
}

// oneWatcher is a context with room for one watcher, like those of the engines.
type oneWatcher struct {
	context.Context
	watched bool
}

func (c *oneWatcher) Watch(func()) (ok bool) { ok, c.watched = !c.watched, true; return ok }
func (c *oneWatcher) Unwatch() (ok bool)     { ok, c.watched = c.watched, false; return ok }

func TestWatchDependsOnTheParentContext(t *testing.T) {
	want(t, "a plain context", (&Context{Context: t.Context()}).Watch(func() {}), false)
	c := &Context{Context: &oneWatcher{Context: t.Context()}}
	want(t, "two watchers, and then two ends", fmt.Sprint(c.Watch(func() {}), c.Watch(func() {}), c.Unwatch(), c.Unwatch()), "true false true false")
}
