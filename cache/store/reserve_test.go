package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReserve(t *testing.T) {
	ours, theirs, otherStore, foreign := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	startTiered(t, osFS{}, 1, 0, ours)
	startTiered(t, osFS{}, 1, 0, theirs)
	startTiered(t, osFS{}, 1, 0, otherStore).stop()
	link, fresh := filepath.Join(t.TempDir(), "link"), filepath.Join(t.TempDir(), "fresh")
	if err := os.Symlink(ours, link); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(foreign, "notes.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		dirs []string
		want string
	}{
		{[]string{fresh, theirs}, "is in use by process"},
		{[]string{ours, link}, "is in use"},
		{[]string{ours, otherStore}, "different stores"},
		{[]string{foreign}, "use an empty directory"},
		{[]string{link, fresh}, ""}, // the first case has released fresh
	} {
		reserved, err := Reserve(Config{Disk: configsOf(64<<20, tc.dirs...)}, []string{ours})
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%v: got %v, want %q", tc.dirs, err, tc.want)
		}
		if err == nil {
			reserved.Close()
		}
	}
}

// A reserved directory stays locked. One that its holder does not release must not stop the node.
func TestOpenAfterReserve(t *testing.T) {
	held, fresh := t.TempDir(), t.TempDir()
	startTiered(t, osFS{}, 1, 0, held)
	cfg := Config{Disk: configsOf(64<<20, held, fresh)}
	reserved, err := Reserve(cfg, []string{held})
	if err != nil {
		t.Fatal(err)
	}
	defer reserved.Close()
	if _, err := Reserve(Config{Disk: configsOf(64<<20, fresh)}, nil); err == nil {
		t.Error("a directory was reserved twice, want an error")
	}
	s, err := OpenWith(cfg, Startup{Reserved: reserved}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if d := s.Stats().Disk.Directories; d[0].State != "broken" || d[1].State != "serving" {
		t.Errorf("the directories are %s and %s, want broken and serving", d[0].State, d[1].State)
	}
}
