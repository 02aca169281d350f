package purge

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// Preflight returns an error if Open would fail to open the log in dir, or if the log has a newer
// format. Another process may be writing the log. Like Open, it creates a missing head file, because
// that can fail on a full disk.
func Preflight(dir string) error {
	path := filepath.Join(dir, headName)
	slots, err := readWritable(dir)
	if err != nil {
		return fmt.Errorf("purge: %w", err)
	}
	for slot := range slices.Chunk(slots[:min(len(slots), headSlots*headSlotBytes)], headSlotBytes) {
		if len(slot) < headBytes {
			continue
		}
		if _, err := decodeHead(slot); errors.Is(err, errNewerVersion) {
			return fmt.Errorf("purge: %s %w", path, err)
		}
	}
	return nil
}

// readWritable returns the contents of the head, if it and all segments can be opened for writing.
func readWritable(dir string) ([]byte, error) {
	var fsys osFS
	if err := fsys.mkdir(dir); err != nil {
		return nil, err
	}
	names, err := fsys.list(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, ok := parseSegmentName(name); !ok {
			continue
		}
		if f, err := fsys.open(filepath.Join(dir, name)); err == nil {
			_ = f.Close() // nothing was written
		} else if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EIO) { // the segment was trimmed, or Open will treat the log as lost
			return nil, err
		}
	}
	f, err := os.OpenFile(filepath.Join(dir, headName), os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}
