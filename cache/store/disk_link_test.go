package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDiskStartsWithLinkToUnmountedDisk(t *testing.T) {
	for _, below := range []string{"", "/", "/edge/cache"} {
		link, disk := filepath.Join(t.TempDir(), "link"), filepath.Join(t.TempDir(), "disk")
		if err := os.Symlink(disk, link); err != nil {
			t.Fatal(err)
		}
		r := startDisk(t, configsOf(64<<20, link+below, t.TempDir()), smallTuning(osFS{}))
		mustPut(t, r.Disk, keyOf(r.Disk, 1), 1<<32, 100)
		if s := r.Stats().Directories[0]; s.State != "broken" || !strings.Contains(s.Error, disk) {
			t.Errorf("state %s, error %q", s.State, s.Error)
		}
		if err := os.Mkdir(disk, 0o700); err != nil {
			t.Fatal(err)
		}
		waitUntilServing(t, r)
		r.stop(t)
	}
}
