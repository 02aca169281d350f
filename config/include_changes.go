package config

// include_changes.go notices included files that differ from the loaded ones. It never reloads them: a folder that
// is being copied looks like one from which sites were removed.

import (
	"crypto/sha256"
	"slices"

	"edgecdn/internal/filechange"
)

// filesPerCheck spaces the checks of many files: each further thousand adds one retryInterval.
const filesPerCheck = 1000

// changedIncludes is the result of comparing the files on disk with those of a configuration.
type changedIncludes struct {
	of    *Config
	names []string
}

// ChangedIncludes returns the included files that were added, changed or removed since the active configuration was
// loaded, sorted. It is a few seconds behind, and does not block.
func (r *Reloader) ChangedIncludes() []string {
	if changed := r.changedIncludes.Load(); changed != nil && changed.of == r.Current() {
		return changed.names
	}
	return nil
}

// includeWatcher compares included files with the loaded ones. It reads only those whose metadata has changed.
type includeWatcher struct {
	files map[string]watchedFile
	calls int
}

type watchedFile struct {
	version filechange.Version
	digest  [sha256.Size]byte
}

// check updates the result of r.ChangedIncludes, if that is due.
func (w *includeWatcher) check(r *Reloader) {
	c := r.Current()
	w.calls++
	if w.calls%(1+len(c.includedDigests)/filesPerCheck) == 0 {
		r.changedIncludes.Store(&changedIncludes{c, w.differences(c)})
	}
}

func (w *includeWatcher) differences(c *Config) (names []string) {
	onDisk := map[string]watchedFile{}
	for _, pattern := range c.Include {
		matches, _ := matchFiles(c.fileName, pattern) // the files of a missing folder count as removed
		for _, name := range matches[:min(len(matches), includedFilesMax+1)] {
			onDisk[name] = w.read(name)
		}
	}
	w.files = onDisk
	for name, file := range onDisk {
		if loaded, ok := c.includedDigests[name]; !ok || loaded != file.digest {
			names = append(names, name)
		}
	}
	for name := range c.includedDigests {
		if _, ok := onDisk[name]; !ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (w *includeWatcher) read(name string) watchedFile {
	version := filechange.VersionOf(name)
	if known := w.files[name]; known.version.Same(version) {
		return known
	}
	data, err := readIncludedFile(name)
	if err != nil {
		return watchedFile{}
	}
	return watchedFile{version, sha256.Sum256(data)}
}
