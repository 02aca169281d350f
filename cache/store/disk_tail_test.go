package store

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"

	"edgecdn/internal/unit"
)

// The budget counts only written bytes, so a sealed segment must not keep the rest of its preallocated space.
func TestSealedSegmentsOccupyOnlyWhatIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		tune := smallTuning(osFS{})
		d := startDisk(t, configsOf(16*unit.MiB, dir), tune)
		defer d.stop(t)
		mustPut(t, d.Disk, keyOf(d.Disk, 1), 1, 100_000)
		d.sealOpen(t)
		synctest.Sleep(maintenanceInterval)
		info, err := os.Stat(segmentFiles(t, dir)[0])
		mustSucceed(t, err)
		occupied := info.Sys().(*syscall.Stat_t).Blocks * 512
		if occupied > info.Size()+64<<10 {
			t.Errorf("a segment of %d bytes occupies %d, want about its size", info.Size(), occupied)
		}
	})
}
