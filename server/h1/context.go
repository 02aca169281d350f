package h1

// context.go implements the context shared by a connection's requests without a body.

import (
	"context"
	"sync"
)

// requestsContext is a context that calls one registered function when it is cancelled. Unlike
// context.AfterFunc, registering does not allocate.
type requestsContext struct {
	context.Context

	mu       sync.Mutex
	onCancel func() // the registered function, or nil
}

func newRequestsContext(parent context.Context) (*requestsContext, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	c := &requestsContext{Context: ctx}
	context.AfterFunc(ctx, c.onDone)
	return c, cancel
}

// Watch registers stop to be called when the context is cancelled. It returns false if another function
// is registered or the context is already cancelled.
func (c *requestsContext) Watch(stop func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.onCancel != nil || c.Err() != nil {
		return false
	}
	c.onCancel = stop
	return true
}

// Unwatch removes the registered function, and reports whether that prevented its call.
func (c *requestsContext) Unwatch() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	registered := c.onCancel != nil
	c.onCancel = nil
	return registered
}

func (c *requestsContext) onDone() {
	c.mu.Lock()
	stop := c.onCancel
	c.onCancel = nil
	c.mu.Unlock()
	if stop != nil {
		stop()
	}
}
