package node

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"edgecdn/config"
	"edgecdn/node/datadir"
)

func TestCommandsFindANodeThatIsStarting(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "edge.yaml")
	text := "data: " + dir + `
admin: {listen: "127.0.0.1:0"}
server: {http: ["127.0.0.1:0"]}
hosts: [{names: [a.test], origin: published}]`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{logLevel: new(slog.LevelVar), log: slog.New(slog.DiscardHandler), logWriter: newLogWriter(io.Discard)}
	n.tasks = newTasks()
	n.dataDir, err = datadir.Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer n.dataDir.Release()
	defer n.close()
	defer n.tasks.stop()

	cfg.Hosts[0].Names = nil // ends the start at its first step
	if n.start(cfg) == nil {
		t.Fatal("the start has succeeded, want it to stop early")
	}
	got, err := os.ReadFile(filepath.Join(dir, datadir.AddrFile))
	if want := n.admin.Addr() + "\n"; string(got) != want {
		t.Errorf("%s has %q (%v), want %q", datadir.AddrFile, got, err, want)
	}
}
