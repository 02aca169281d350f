package certs

import (
	"context"
	"log/slog"
)

// quieterHandler logs acmez's messages one level lower, because this package logs the outcome of each
// order itself. Its debug messages, which hold HTTP headers, fall below every configurable level.
type quieterHandler struct{ slog.Handler }

const logLevelStep = slog.LevelInfo - slog.LevelDebug

func (h quieterHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.Handler.Enabled(ctx, level-logLevelStep)
}

func (h quieterHandler) Handle(ctx context.Context, r slog.Record) error {
	r.Level -= logLevelStep
	return h.Handler.Handle(ctx, r)
}

func (h quieterHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return quieterHandler{h.Handler.WithAttrs(attrs)}
}
