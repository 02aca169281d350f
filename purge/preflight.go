package purge

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Preflight reports an error if the log in dir is unreadable or has a newer format. Another
// process may be writing it.
func Preflight(dir string) error {
	path := filepath.Join(dir, headName)
	slots, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("purge: %w", err)
	}
	for slot := range slices.Chunk(slots[:min(len(slots), headSlots*headSlot)], headSlot) {
		if len(slot) < headBytes {
			continue
		}
		if _, err := decodeHead(slot); errors.Is(err, errNewer) {
			return fmt.Errorf("purge: %s %w", path, err)
		}
	}
	return nil
}
