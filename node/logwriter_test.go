package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
)

// Logging does not block while the reader is stalled, and the log later reports the lost lines.
func TestLogDoesNotBlockOnSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read, write := io.Pipe()
		w := newLogWriter(write)
		log := slog.New(slog.NewJSONHandler(w, nil))
		go w.run(log)
		line := strings.Repeat("x", 1000)
		for range 3 * logBytesMax / len(line) {
			log.Info(line)
		}
		if w.lostLines.Load() == 0 || len(w.pendingLines) > logBytesMax {
			t.Errorf("%d lines were lost, %d bytes wait", w.lostLines.Load(), len(w.pendingLines))
		}
		var got bytes.Buffer
		copied := make(chan struct{})
		go func() {
			defer close(copied)
			_, _ = io.Copy(&got, read)
		}()
		synctest.Wait()
		log.Info("last")
		w.close()
		write.Close()
		<-copied
		lines := strings.Split(strings.TrimSpace(got.String()), "\n")
		for _, l := range lines {
			if !json.Valid([]byte(l)) {
				t.Fatalf("a broken line: %q", l)
			}
		}
		if len(lines) < 900 || !strings.Contains(lines[len(lines)-2], "were lost") || !strings.Contains(lines[len(lines)-1], "last") {
			t.Errorf("%d lines, and at the end %q", len(lines), lines[max(0, len(lines)-2):])
		}
	})
}

// A blocked write does not keep the node from stopping, and the lines of a failed write are counted as
// lost.
func TestLogWriteFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read, write := io.Pipe()
		w := newLogWriter(write)
		log := slog.New(slog.NewJSONHandler(w, nil))
		go w.run(log)
		log.Info("stuck")
		w.close() // must return although the write is blocked
		_ = read.CloseWithError(errors.New("gone"))
		<-w.done
		if w.lostLines.Load() != 1 {
			t.Errorf("%d lines were lost, want 1", w.lostLines.Load())
		}
		log.Info("after the end")
		if w.lostLines.Load() != 2 {
			t.Error("a line after the end is not counted")
		}
	})
}
