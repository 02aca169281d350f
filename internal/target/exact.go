package target

import "context"

type exactKey struct{}

// WithExact marks an origin request whose target must be the only one sent: the origin's
// try list does not apply to it.
func WithExact(ctx context.Context) context.Context {
	return context.WithValue(ctx, exactKey{}, true)
}

// IsExact reports whether ctx comes from WithExact.
func IsExact(ctx context.Context) bool { return ctx.Value(exactKey{}) != nil }

type literalKey struct{}

// WithLiteral marks an origin request for which no other names may be derived from the
// path, such as "{path}.html". Fixed try entries and the index of a directory still apply.
func WithLiteral(ctx context.Context) context.Context {
	return context.WithValue(ctx, literalKey{}, true)
}

// IsLiteral reports whether ctx comes from WithLiteral.
func IsLiteral(ctx context.Context) bool { return ctx.Value(literalKey{}) != nil }

type rootNotFoundPageOnlyKey struct{}

// WithRootNotFoundPageOnly marks an origin request that may get only the site's top-level 404 page, not
// a subdirectory's.
func WithRootNotFoundPageOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, rootNotFoundPageOnlyKey{}, true)
}

// IsRootNotFoundPageOnly reports whether ctx comes from WithRootNotFoundPageOnly.
func IsRootNotFoundPageOnly(ctx context.Context) bool {
	return ctx.Value(rootNotFoundPageOnlyKey{}) != nil
}
