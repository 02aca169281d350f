package diskwait

import (
	"io"
	"sync"
	"time"
)

const (
	// stalledWriteMin is how long a small write takes before it counts as stalled.
	stalledWriteMin = 5 * time.Second
	// slowBytesPerSecond is the speed at which a large write earns more time.
	slowBytesPerSecond = 1 << 20
)

// Writes tracks the writes in progress on one disk. It only observes, and holds one entry for each caller that is
// writing. The zero value is ready to use, and a nil pointer tracks nothing.
type Writes struct {
	mu         sync.Mutex
	inProgress map[*write]struct{}
}

type write struct {
	began       time.Time
	allowedTime time.Duration
}

// Begin records that a write or sync of about this many bytes begins. The caller must call end when it returns.
func (w *Writes) Begin(bytes int64) (end func()) {
	if w == nil {
		return func() {}
	}
	entry := &write{time.Now(), stalledWriteMin + time.Duration(bytes/slowBytesPerSecond)*time.Second}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.inProgress == nil {
		w.inProgress = map[*write]struct{}{}
	}
	w.inProgress[entry] = struct{}{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.inProgress, entry)
	}
}

// StalledSince returns when the oldest stalled write began, or the zero time if there is none.
func (w *Writes) StalledSince() (oldest time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for entry := range w.inProgress {
		stalled := time.Since(entry.began) >= entry.allowedTime
		if stalled && (oldest.IsZero() || entry.began.Before(oldest)) {
			oldest = entry.began
		}
	}
	return oldest
}

// A Writer tracks each write to a file.
type Writer struct {
	Writes *Writes
	File   io.Writer
}

// Write implements io.Writer.
func (w Writer) Write(p []byte) (int, error) {
	end := w.Writes.Begin(int64(len(p)))
	defer end()
	return w.File.Write(p)
}
