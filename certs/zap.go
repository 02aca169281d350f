package certs

// zap.go forwards certmagic's zap logs to slog. They are logged one level lower, because this package
// logs the outcome of each order itself.

import (
	"context"
	"log/slog"
	"net/http"

	"go.uber.org/zap/zapcore"
)

// zapCore is a zapcore.Core over a slog.Logger.
type zapCore struct {
	log *slog.Logger
	// onResponse is called for each response from the CA. certmagic exposes Retry-After only in a debug
	// message, not in its errors or through its HTTP client. See TestErrorsOfTheCA.
	onResponse func(status int, header http.Header)
}

func slogLevel(level zapcore.Level) slog.Level {
	switch {
	case level >= zapcore.ErrorLevel:
		return slog.LevelWarn
	case level == zapcore.WarnLevel:
		return slog.LevelInfo
	}
	return slog.LevelDebug
}

// Enabled implements zapcore.LevelEnabler.
func (c zapCore) Enabled(zapcore.Level) bool { return true }

// With implements zapcore.Core.
func (c zapCore) With(fields []zapcore.Field) zapcore.Core {
	return zapCore{c.log.With(attributes(fields)...), c.onResponse}
}

// Check implements zapcore.Core.
func (c zapCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(entry, c)
}

// Write implements zapcore.Core.
func (c zapCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	if entry.Level > zapcore.DebugLevel {
		c.log.Log(context.Background(), slogLevel(entry.Level), entry.Message, attributes(fields)...)
		return nil
	}
	var status int
	var header http.Header
	for _, f := range fields {
		switch f.Key {
		case "status_code":
			status = int(f.Integer)
		case "response_headers":
			header, _ = f.Interface.(http.Header)
		}
	}
	if header != nil {
		c.onResponse(status, header)
	}
	return nil
}

// Sync implements zapcore.Core.
func (zapCore) Sync() error { return nil }

func attributes(fields []zapcore.Field) []any {
	values := zapcore.NewMapObjectEncoder()
	var out []any
	for _, f := range fields {
		f.AddTo(values)
	}
	for name, value := range values.Fields {
		out = append(out, slog.Any(name, value))
	}
	return out
}
