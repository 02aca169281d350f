package machine

import (
	"errors"

	"golang.org/x/sys/unix"
)

// errNoSize describes ramfs and many FUSE file systems, which would otherwise look full.
var errNoSize = errors.New("the file system reports no size")

// DiskSpace returns the size of the file system that holds path, and the bytes available to this process.
func DiskSpace(path string) (total, free int64, err error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(path, &stat); err != nil {
		return 0, 0, err
	}
	if total, free = diskSpace(&stat); total == 0 {
		return 0, 0, errNoSize
	}
	return total, free, nil
}

// diskSpace counts in units of Frsize. Bsize is only the preferred size of a transfer, and may be much larger.
func diskSpace(stat *unix.Statfs_t) (total, free int64) {
	return int64(stat.Blocks) * int64(stat.Frsize), int64(stat.Bavail) * int64(stat.Frsize)
}
