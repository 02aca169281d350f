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
	// debounceDelay is how long the directory must be quiet before the file is checked. Editors write,
	// rename and remove several files to save one.
	debounceDelay = 100 * time.Millisecond
	// debounceMax limits the wait in a directory that is never quiet.
	debounceMax = 2 * time.Second
	// rewatchInterval is the delay before retrying to watch a directory that has disappeared.
	rewatchInterval = time.Second
	// pollInterval is how often the file itself is checked. A bind-mounted file, as in a container, or
	// one on a network file system can change without a directory event.
	pollInterval = 2 * time.Second
)

// watch runs until ctx is done. It calls onChange whenever the file at path is complete and its hash
// differs from the previous one, initially last. It calls onPoll every pollInterval. It watches
// directories, because editors replace the file by a rename and container platforms by a symlink. A
// missing file is ignored.
func watch(ctx context.Context, path, last string, onChange, onPoll func()) error {
	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("config: watch %s: %w", path, err)
	}
	defer watcher.Close()
	if err := watchDirs(watcher, path); err != nil {
		return fmt.Errorf("config: watch %s: %w", path, err)
	}
	timer := time.NewTimer(0) // the file may have changed since it was loaded
	defer timer.Stop()
	polls := time.Tick(pollInterval)
	file := filechange.New(path)
	var first time.Time // the first event since the last check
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
				timer.Reset(debounceDelay)
			}
		case err, open := <-watcher.Errors:
			if !open || !errors.Is(err, fsnotify.ErrEventOverflow) {
				return fmt.Errorf("config: watch %s: %w", path, err)
			}
			timer.Reset(debounceDelay)
		case <-polls:
			onPoll()
			if file.Changed() {
				timer.Reset(debounceDelay)
			}
		case <-timer.C:
			first = time.Time{}
			if watchDirs(watcher, path) != nil {
				timer.Reset(rewatchInterval)
			}
			if now := fileDigest(path); now == incompleteFileDigest {
				timer.Reset(debounceDelay) // fsnotify does not report the close
			} else if now != "" && now != last {
				last = now
				onChange()
			}
		}
	}
}

// watchDirs watches the directory of path and, if it is a symlink, the directory of its target.
func watchDirs(watcher *fsnotify.Watcher, path string) error {
	if err := watcher.Add(filepath.Dir(path)); err != nil {
		return err
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil // the file is missing; its creation will cause an event
	}
	return watcher.Add(filepath.Dir(real))
}

// incompleteFileDigest is the digest of a file that is being written.
const incompleteFileDigest = "unfinished"

// fileDigest returns the hash of the file's content, or "" if the file is missing. If it is unreadable,
// fileDigest returns the error text, which triggers a reload that reports the error.
func fileDigest(path string) string {
	data, err := readConfigFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if errors.Is(err, inplace.ErrWriting) {
		return incompleteFileDigest
	}
	if err != nil {
		return err.Error()
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
