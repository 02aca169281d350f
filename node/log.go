package node

import (
	"fmt"
	"io"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"
)

// openLog starts the node's log and makes it the default logger, so that libraries use it too.
func (n *node) openLog(out io.Writer, text bool) {
	n.logWriter = newLogWriter(out)
	n.log = newLog(n.logWriter, text, n.logLevel)
	slog.SetDefault(n.log)
	go n.logWriter.run(n.log)
}

// newLog returns a logger that writes text or JSON to w. level may be changed at any time.
func newLog(w io.Writer, text bool, level *slog.LevelVar) *slog.Logger {
	opts := &slog.HandlerOptions{Level: level}
	if text {
		return slog.New(slog.NewTextHandler(w, opts))
	}
	return slog.New(slog.NewJSONHandler(w, opts))
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// setLevel sets level from its name: debug, info, warn or error. The empty name means info.
func setLevel(level *slog.LevelVar, name string) error {
	if name == "" {
		name = "info"
	}
	if err := level.UnmarshalText([]byte(name)); err != nil {
		return fmt.Errorf("log.level: %w", err)
	}
	return nil
}
