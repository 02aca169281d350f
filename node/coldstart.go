package node

import (
	"os"
	"path/filepath"
	"sync/atomic"
)

// warmCacheMarkerFile is a marker file that is created when the cache first holds an object.
const warmCacheMarkerFile = "warm"

// coldStart detects that a node has started without its previous cache contents, so that DNS can prefer
// other nodes. A new node, or one emptied by a purge, is not cold: it needs requests to fill its cache.
type coldStart struct {
	dir                   string
	hadObjectsBeforeStart bool        // the cache held objects before this start
	hadObjectsSinceStart  atomic.Bool // the cache has held objects since this start
}

func (w *coldStart) open(dir string) {
	w.dir = dir
	_, err := os.Stat(filepath.Join(dir, warmCacheMarkerFile))
	w.hadObjectsBeforeStart = err == nil
}

// isCold reports whether the cache was lost and is still empty, given its current number of objects.
func (w *coldStart) isCold(objects int64) bool {
	if objects > 0 && !w.hadObjectsSinceStart.Swap(true) && !w.hadObjectsBeforeStart {
		// If the write fails, a later loss of the cache merely goes undetected.
		_ = os.WriteFile(filepath.Join(w.dir, warmCacheMarkerFile), nil, 0o644)
	}
	return w.hadObjectsBeforeStart && !w.hadObjectsSinceStart.Load()
}
