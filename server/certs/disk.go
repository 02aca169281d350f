package certs

// disk.go stores each record in its own file, DATA/certs/CA/NAME.pem. Files are read only at startup.

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"edgecdn/internal/durable"
)

// fileStemMax leaves space for an extension within the 255-byte limit on file names.
const fileStemMax = 240

func (s *store) path(k key) string {
	stem := strings.Replace(k.Name, "*", "@", 1)
	if len(stem) > fileStemMax {
		stem = checksum([]byte(stem))
	}
	return filepath.Join(s.dir, k.CA, stem+".pem")
}

// glob matches pattern inside dir. Unlike filepath.Glob, it ignores metacharacters in dir.
func glob(dir, pattern string) []string {
	matches, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are constant and valid
	return matches
}

// load reads all records. A damaged record counts as missing.
func (s *store) load() {
	for _, file := range glob(s.dir, "*/*.pem") {
		path := filepath.Join(s.dir, file)
		if err := s.loadFile(path); err != nil {
			s.skipDamaged(path, err)
		}
	}
	clear(s.unsaved)
}

func (s *store) loadFile(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	r, err := decodeRecord(data)
	if err != nil {
		return err
	}
	if s.path(r.key) != path {
		return errors.New("the record should be in the file " + s.path(r.key))
	}
	_, err = s.put(r)
	return err
}

func (s *store) skipDamaged(path string, err error) {
	s.stats.Damaged.Add(1)
	s.log.Error("cannot load a stored certificate or account: it will be copied from another node or replaced", "file", path, "error", err)
}

// save writes or deletes the file of a changed record and reports success. After a failure
// the record is served from memory, and the next flush tries again.
func (s *store) save(k key) bool {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.mu.Lock()
	r, changed := findByCA(s.byName[k.Name], k.CA), s.unsaved[k]
	delete(s.unsaved, k)
	s.mu.Unlock()
	if !changed {
		return true
	}
	var err error
	if r == nil {
		err = os.RemoveAll(s.path(k))
	} else {
		err = writePrivate(s.path(k), r.encode())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if s.writeErr == nil {
			s.log.Error("cannot save a certificate: it is served from memory", "name", k.Name, "error", err)
		}
		s.stats.WriteFailures.Add(1)
		s.unsaved[k], s.writeErr = true, err
	} else if len(s.unsaved) == 0 {
		s.writeErr = nil
	}
	return err == nil
}

// flush saves all changed records and reports success.
func (s *store) flush(ctx context.Context) bool {
	s.mu.RLock()
	keys := slices.Collect(maps.Keys(s.unsaved))
	s.mu.RUnlock()
	ok := true
	for _, k := range keys {
		ok = ctx.Err() == nil && s.save(k) && ok
	}
	return ok
}

func writePrivate(path string, data []byte) error {
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	return durable.WriteFile(path, data, 0o600)
}

// makeDir creates a directory and its parents so that they survive a power cut.
func makeDir(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := makeDir(parent); err != nil {
		return err
	}
	return errors.Join(os.Mkdir(dir, 0o700), durable.SyncDir(parent))
}
