// Package resend marks a request whose retries another node has already used up. The cache sets
// the mark and the origin client obeys it, so that retries do not multiply along a chain of nodes.
package resend

import "context"

type key struct{}

// Forbid returns a context whose request may reach the origin only once. Failed connection
// attempts may still be retried.
func Forbid(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Forbidden reports whether ctx derives from Forbid.
func Forbidden(ctx context.Context) bool { return ctx.Value(key{}) != nil }
