package store

// handover.go prepares the store for a restart, in the new process and in the old one.

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"edgecdn/internal/unit"
)

// handoverMemoryBytesMin leaves an old process enough memory for the slices of its last downloads.
const handoverMemoryBytesMin = 64 * unit.MiB

// Preflight returns an error if Open would reject the directories. Another process may be using them.
func Preflight(cfg Config) error {
	var fsys osFS
	var first string
	var seed uint64
	for _, c := range cfg.WithDefaults().Disk {
		err := fsys.mkdir(c.Path)
		if err == nil {
			err = unix.Access(c.Path, unix.R_OK|unix.W_OK|unix.X_OK)
		}
		var f formatFile
		var hasFormat bool
		if err == nil {
			f, hasFormat, err = readFormat(fsys, c.Path)
		}
		switch {
		case err != nil && !isDeviceError(err):
			return fmt.Errorf("store.disk: %s: %w", c.Path, err)
		case hasFormat && first == "":
			first, seed = c.Path, f.seed
		case hasFormat && f.seed != seed:
			return fmt.Errorf("store.disk: %s and %s belong to different stores: empty one of them", first, c.Path)
		}
	}
	return nil
}

// HandOver closes the disk tier, so that another process can open it, and shrinks the memory
// tier to a quarter. Open objects stay readable.
func (t *Tiered) HandOver() error {
	budget := unit.Bytes(t.memory.budget.Load())
	smaller := MemoryConfig{Bytes: min(budget, max(budget/4, handoverMemoryBytesMin))}
	var err error
	if t.disk != nil {
		err = t.disk.Close()
	}
	return errors.Join(err, t.memory.Apply(smaller))
}
