package machine

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDiskSpaceOnVirtiofs(t *testing.T) {
	total, free := diskSpace(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1 << 18, Bfree: 1 << 17, Bavail: 1 << 16})
	if total != 1<<30 || free != 1<<28 {
		t.Errorf("%d bytes, of which %d are free; want 1 GiB and 256 MiB", total, free)
	}
}

func TestFileSystemWithoutASizeIsNotFull(t *testing.T) {
	if _, free, err := DiskSpace("/proc"); !errors.Is(err, errNoSize) {
		t.Errorf("%d free bytes and the error %v, want %q", free, err, errNoSize)
	}
}
