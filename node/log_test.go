package node

import (
	"bytes"
	"encoding/json"
	"log"
	"log/slog"
	"os"
	"strings"
	"testing"
)

func TestLog(t *testing.T) {
	for _, tt := range []struct {
		text bool
		want string
	}{{true, "level=WARN msg=shown"}, {false, `"level":"WARN","msg":"shown"`}} {
		var b bytes.Buffer
		level := new(slog.LevelVar)
		log := newLog(&b, tt.text, level)
		if err := setLevel(level, "warn"); err != nil {
			t.Fatal(err)
		}
		log.Info("hidden")
		log.Warn("shown")
		if !strings.Contains(b.String(), tt.want) || strings.Contains(b.String(), "hidden") {
			t.Errorf("text %v: %s", tt.text, &b)
		}
	}
	level := new(slog.LevelVar)
	if err := setLevel(level, "loud"); err == nil || !strings.Contains(err.Error(), "log.level") {
		t.Errorf("an unknown level: %v", err)
	}
	if err := setLevel(level, ""); err != nil || level.Level() != slog.LevelInfo {
		t.Errorf("default: %v, %v", level, err)
	}
}

// Output of the standard log package, which quic-go uses, goes to the node's log.
func TestLibrariesWriteToNodeLog(t *testing.T) {
	before, flags := slog.Default(), log.Flags()
	defer func() {
		slog.SetDefault(before)
		log.SetOutput(os.Stderr)
		log.SetFlags(flags)
	}()
	var b bytes.Buffer
	n := &node{logLevel: new(slog.LevelVar)}
	n.openLog(&b, false)
	log.Printf("failed to sufficiently increase receive buffer size")
	n.logWriter.close()
	var line struct{ Level, Msg string }
	if err := json.Unmarshal(b.Bytes(), &line); err != nil || line.Level != "INFO" || !strings.HasPrefix(line.Msg, "failed to") {
		t.Errorf("%v: %s", err, &b)
	}
}
