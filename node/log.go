package node

import (
	"fmt"
	"io"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"
)

// openLog begins the node's log, for libraries too.
func (n *node) openLog(out io.Writer, text bool) {
	n.logWriter = newLogWriter(out)
	n.log = newLog(n.logWriter, text, n.level)
	slog.SetDefault(n.log)
	go n.logWriter.run(n.log)
}

// newLog returns the node's log, in text for people or in JSON for programs. Set level
// at any time.
func newLog(w io.Writer, text bool, level *slog.LevelVar) *slog.Logger {
	opts := &slog.HandlerOptions{Level: level}
	if text {
		return slog.New(slog.NewTextHandler(w, opts))
	}
	return slog.New(slog.NewJSONHandler(w, opts))
}

// IsTerminal tells whether somebody may be reading what is written to w.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// setLevel takes debug, info, warn or error; "" is info.
func setLevel(level *slog.LevelVar, name string) error {
	if name == "" {
		name = "info"
	}
	if err := level.UnmarshalText([]byte(name)); err != nil {
		return fmt.Errorf("log.level: %w", err)
	}
	return nil
}
