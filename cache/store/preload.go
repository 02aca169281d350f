package store

// preload.go loads the index in the new process of a restart, while the old one still serves.
//
// The old process writes its lists of survivors and keeps them as they are (PrepareHandOver). The new one
// replays the finished segments, without locking or writing, and the rest after the handover. The result
// is that of a start after a crash: later records are allowed, and later purges are replayed. Claim checks
// the list that was used, so no promise depends on the old process.

import (
	"bytes"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
)

// preloadRoundsMax limits the attempts to catch up with the old process.
const preloadRoundsMax = 8

// Preloaded holds the directories that Preload has read.
type Preloaded struct{ volumes sync.Map } // path -> *volume

// Startup holds the optional parameters of OpenWith.
type Startup struct {
	Preloaded *Preloaded
	// Reserved, if set, makes a directory that cannot be opened unavailable instead of an error.
	Reserved *Reserved
	// Progress is called often while the start makes progress, from several goroutines.
	Progress func()
}

func (s Startup) reportProgress() {
	if s.Progress != nil {
		s.Progress()
	}
}

// Preload reads the directories of cfg while another process uses them. It skips those with any
// problem, which OpenWith then handles as usual. progress is as in Startup.
func Preload(cfg Config, progress func(), log *slog.Logger) *Preloaded {
	t := defaultTuning
	t.startup.Progress = progress
	return preloadWith(cfg.WithDefaults().Disk, t, log)
}

func preloadWith(configs []DiskConfig, t tuning, log *slog.Logger) *Preloaded {
	p := new(Preloaded)
	var wg sync.WaitGroup
	for _, c := range configs {
		wg.Go(func() {
			if v := newVolume(c, t, log); v.beginPreload() {
				p.volumes.Store(v.dir, v)
			}
		})
	}
	wg.Wait()
	for range preloadRoundsMax {
		if !p.catchUp() {
			break
		}
	}
	return p
}

// catchUp loads the segments that are finished by now, and reports whether there were any.
func (p *Preloaded) catchUp() bool {
	var wg sync.WaitGroup
	advanced := make(chan struct{}, 1)
	for dir, value := range p.volumes.Range {
		wg.Go(func() {
			v := value.(*volume)
			last := v.segments.newestID()
			if v.loadFinishedSegments() != nil {
				p.volumes.Delete(dir)
			} else if v.segments.newestID() > last {
				signal(advanced)
			}
		})
	}
	wg.Wait()
	return len(advanced) > 0
}

// beginPreload reads the format and the list of survivors, and reports whether both are intact.
func (v *volume) beginPreload() bool {
	v.preloadedList = v.survivorsStamp() // first, so that any later change shows
	v.format, _, _ = readFormat(v.tuning.fs, v.dir)
	v.startupSurvivors, _ = readSurvivors(v.tuning.fs, v.dir, v.format)
	v.index.reserve(len(v.startupSurvivors.positions), v.tuning.startup.reportProgress)
	return v.startupSurvivors.valid && v.preloadedList != nil
}

// loadFinishedSegments loads all segments but the newest. The writer creates a file only when it has
// finished the previous one.
func (v *volume) loadFinishedSegments() error {
	ids, err := segmentIDs(v.tuning.fs, v.dir)
	if err != nil || len(ids) == 0 {
		return err
	}
	// A listing may omit any file that is created meanwhile, so only a second one has all older files.
	newest := slices.Max(ids)
	if ids, err = segmentIDs(v.tuning.fs, v.dir); err != nil {
		return err
	}
	ids = slices.DeleteFunc(v.reconcile(ids), func(id uint64) bool { return id >= newest })
	v.unindexVanished()
	return v.loadSegments(ids, false)
}

// reconcile drops the loaded segments that are not among the sorted ids, and returns the ids that remain
// to be loaded.
func (v *volume) reconcile(ids []uint64) []uint64 {
	for _, id := range v.segments.keepOnly(ids) {
		delete(v.repairs, id)
		v.vanished = append(v.vanished, id&idMask)
	}
	loaded, _ := slices.BinarySearch(ids, v.segments.newestID()+1)
	return ids[loaded:]
}

// unindexVanished removes the records of the segments that reconcile has dropped. That visits the whole
// index, so it is not part of the handover. Lookups miss such records, but sweeps do not see them, so no
// list of survivors may be written before this.
func (v *volume) unindexVanished() {
	v.vanishedMu.Lock()
	defer v.vanishedMu.Unlock()
	if slices.Sort(v.vanished); len(v.vanished) > 0 {
		v.index.filter(func(w slotWord) bool {
			_, gone := slices.BinarySearch(v.vanished, w.pos()>>unitBits)
			return !gone
		})
	}
	v.vanished = nil
}

// replace returns the preloaded volume in place of one that has just been locked, unless the directory
// or its list of survivors has changed.
func (p *Preloaded) replace(locked *volume) *volume {
	if p == nil {
		return locked
	}
	value, ok := p.volumes.LoadAndDelete(locked.dir)
	if !ok {
		return locked
	}
	v := value.(*volume)
	if v.format != locked.format || !bytes.Equal(v.preloadedList, v.survivorsStamp()) {
		v.log.Warn("disk: the directory has changed during the restart, so its index is loaded again")
		return locked
	}
	v.lock, v.id, v.tuning = locked.lock, locked.id, locked.tuning
	return v
}

// survivorsStamp identifies the list of survivors by its fixed fields and checksum. It is nil after an error.
func (v *volume) survivorsStamp() []byte {
	f, err := v.tuning.fs.open(filepath.Join(v.dir, survivorListFileName))
	if err != nil {
		return nil
	}
	defer f.Close()
	size, _ := f.size() // after an error, the second read fails
	stamp := make([]byte, crc32.Size+min(size, 64))
	if _, err = f.ReadAt(stamp[crc32.Size:], 0); err == nil {
		_, err = f.ReadAt(stamp[:crc32.Size], size-crc32.Size)
	}
	if err != nil {
		return nil
	}
	return stamp
}
