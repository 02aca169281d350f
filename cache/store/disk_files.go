package store

// disk_files.go limits the open segment files. Each takes a descriptor and a mapping, and on a large disk most hits
// open one. So a goroutine does nothing but close them: a reclaim can take minutes, or stall.

import (
	"context"
	"sync/atomic"
)

// openFiles counts and limits the files that a volume keeps open.
type openFiles struct {
	max      int64
	open     atomic.Int64
	closeNow chan struct{} // wakes closeLoop
	// handedOver is set when the directory passes to a process that has preloaded it. That process relies
	// on the list of survivors, and deletes the evicted segments that remain.
	handedOver atomic.Bool
}

func (f *openFiles) countOpened() {
	f.open.Add(1)
	f.checkLimit()
}

// checkLimit wakes closeLoop if too many files are open.
func (f *openFiles) checkLimit() {
	if f.open.Load() > f.max {
		signal(f.closeNow)
	}
}

// closeLoop can close a file at any time, so whoever uses a sealed segment's file must hold a reference.
func (v *volume) closeLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.files.closeNow:
			v.closeIdleFiles()
		}
	}
}

// closeIdleFiles closes idle files until at most half of the limit are open.
func (v *volume) closeIdleFiles() {
	for _, seg := range v.segments.all() {
		if v.files.open.Load() <= v.files.max/2 {
			return
		}
		seg.closeIdle()
	}
}
