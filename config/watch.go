package config

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/fsnotify/fsnotify"

	"edgecdn/internal/filechange"
	"edgecdn/internal/inplace"
)

const (
	// settle is how long the directory must be quiet: editors write, rename and
	// remove several files to save one.
	debounce = 100 * time.Millisecond
	// settleMax bounds the wait in a directory that is never quiet.
	debounceMax = 2 * time.Second
	// lostRetry is how soon a directory that went away is looked for again.
	rewatchInterval = time.Second
	// glance is how often the file itself is looked at: where it is mounted by itself,
	// as into containers, or over a network, no directory tells of a change.
	pollInterval = 2 * time.Second
)

// watch calls onChange when the complete content of the file at path no longer has the hash
// last, and onGlance periodically, until ctx ends. It watches directories, because editors
// replace the file by a rename and container platforms by a symlink. A missing file is ignored.
func watch(ctx context.Context, path, last string, onChange, onPoll func()) error {
	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("config: watch %s: %w", path, err)
	}
	defer watcher.Close()
	if err := watchDirs(watcher, path); err != nil {
		return fmt.Errorf("config: watch %s: %w", path, err)
	}
	timer := time.NewTimer(0) // it may have changed since it was read
	defer timer.Stop()
	polls := time.Tick(pollInterval)
	file := filechange.New(path)
	var first time.Time // of the events since the last look
	for {
		select {
		case <-ctx.Done():
			return nil
		case _, open := <-watcher.Events:
			if !open {
				return errors.New("config: the file watcher closed unexpectedly")
			}
			if first.IsZero() {
				first = time.Now()
			}
			if time.Since(first) < debounceMax {
				timer.Reset(debounce)
			}
		case err, open := <-watcher.Errors:
			if !open || !errors.Is(err, fsnotify.ErrEventOverflow) {
				return fmt.Errorf("config: watch %s: %w", path, err)
			}
			timer.Reset(debounce)
		case <-polls:
			onPoll()
			if file.Changed() {
				timer.Reset(debounce)
			}
		case <-timer.C:
			first = time.Time{}
			if watchDirs(watcher, path) != nil {
				timer.Reset(rewatchInterval)
			}
			if now := digest(path); now == unfinished {
				timer.Reset(debounce) // fsnotify does not report the close
			} else if now != "" && now != last {
				last = now
				onChange()
			}
		}
	}
}

// follow watches the directory of path and of the file that it leads to.
func watchDirs(watcher *fsnotify.Watcher, path string) error {
	if err := watcher.Add(filepath.Dir(path)); err != nil {
		return err
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil // it is missing: the directory tells when it comes
	}
	return watcher.Add(filepath.Dir(real))
}

// unfinished is the digest of a file that is being written.
const unfinished = "unfinished"

// digest returns the hash of the file's content, "" while it is missing, and
// another text when it cannot be read, so that the reload says why.
func digest(path string) string {
	data, err := read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if errors.Is(err, inplace.ErrWriting) {
		return unfinished
	}
	if err != nil {
		return err.Error()
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
