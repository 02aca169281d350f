package publish

// disk.go saves and restores a site's state, even on a full or damaged disk.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/durable"
)

// Files in the directory of a site, beside blobs/.
const (
	headFile       = "head.json"
	headBackupFile = "spare.json" // a second copy of the head and its state
	reserveFile    = "reserve"    // space for a rollback or forget on a full disk
)

type headBackup struct {
	Head  Head            `json:"head"`
	State json.RawMessage `json:"state"`
}

func (s *Site) file(name string) string { return filepath.Join(s.sites.node.Dir, s.name, name) }

func (s *Site) readJSON(name string, value any) error {
	text, err := os.ReadFile(s.file(name))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, value)
}

// restore reads the site from disk. Damage does not stop the node.
func (s *Site) restore() error {
	if err := s.blobs.load(); err != nil {
		s.sites.stats.ReadErrors.Add(1)
		s.sites.log.Error("publish: cannot list a site's files; they count as missing", "err", err)
	}
	var restrictions string
	if err := s.readJSON(restrictionsFile, &restrictions); err == nil {
		s.restrictions.Store(&restrictions)
	} else if !errors.Is(err, fs.ErrNotExist) {
		s.restrictions.Store(new("unreadable"))
	}
	var head Head
	var backup headBackup
	headErr, spareErr := s.readJSON(headFile, &head), s.readJSON(headBackupFile, &backup)
	if errors.Is(headErr, fs.ErrNotExist) && errors.Is(spareErr, fs.ErrNotExist) {
		return nil
	}
	if spareErr == nil && sha256.Sum256(backup.State) == backup.Head.State {
		spareErr = s.blobs.put(backup.Head.State, backup.State)
	}
	v, err := s.load(context.Background(), head, "")
	if err = cmp.Or(headErr, err); err != nil || head == (Head{}) || head.State == backup.Head.State && head != backup.Head {
		s.sites.stats.Damaged.Add(1)
		s.sites.log.Error("publish: cannot read a site's state; trying its second copy", "file", s.file(headFile), "err", err)
		v, err = s.load(context.Background(), backup.Head, "")
	}
	if err != nil || v.head == (Head{}) {
		var ids []string
		for _, version := range s.findCompleteVersions().Versions {
			ids = append(ids, version.ID.Short())
		}
		s.recoverableVersions = cmp.Or(strings.Join(ids[:min(len(ids), keepMax)], ", "), "none is complete")
		s.stateDamaged.Store(true)
		s.everPublished.Store(true)
		s.queueHead(head)
		return nil
	}
	s.savedState, s.needsResave = v, spareErr != nil || v.head != head || v.head != backup.Head
	if !s.needsResave && len(v.Versions) > 0 { // otherwise the operator may want to recover unlisted versions
		s.blobs.resetPinsToWriteTime()
	}
	s.blobs.pin(v.blobs(), time.Time{})
	return s.activate(v)
}

// rereadHead retries reading a head that was unreadable at startup, in case the error was temporary.
func (s *Site) rereadHead() {
	var head Head
	if s.readJSON(headFile, &head) == nil {
		s.queueHead(head)
	}
}

// save persists v as the state to restore after a restart. v must include all changes of the saved
// state. The caller holds s.diskMu.
func (s *Site) save(v *snapshot) error {
	if v.head == s.savedState.head && !s.needsResave {
		s.savedState = v // it may have more manifests
		return nil
	}
	if err := s.storeIndexes(v); err != nil {
		return err
	}
	if err := s.writeUsingReserve(func() error { return s.writeJSON(headFile, v.head) }); err != nil {
		return err
	}
	if s.needsResave = s.writeJSON(headBackupFile, headBackup{v.head, v.encoded}) != nil; s.needsResave {
		s.blobs.remove(s.file(headBackupFile)) // an outdated copy could bring forgotten files back
	}
	s.blobs.pin(v.blobs(), time.Time{})
	switch {
	case len(v.Versions) == 0 && len(s.savedState.Versions) > 0 && v.Forgotten < s.sites.openedAt.UnixNano() && !s.IsPreview():
		s.blobs.pin(s.savedState.blobs(), time.Now().Add(pinDuration)) // this disk may be a restored backup
		s.sites.log.Warn("publish: a site was removed while this node was down; to restore it, run edge publish --rollback --to VERSION on this node",
			"host", s.name, "version", s.savedState.liveID().Short(), "within", pinDuration)
	case len(v.Versions) == 0:
		s.blobs.unpinAll()
	case v.forgotSince(s.savedState):
		s.blobs.pin(s.savedState.blobs(), time.Time{})
	}
	s.savedState = v
	return nil
}

func (s *Site) writeJSON(name string, value any) error {
	text, _ := json.Marshal(value) // cannot fail
	end := s.sites.node.Writes.Begin(int64(len(text)))
	defer end()
	return diskError(durable.WriteFile(s.file(name), text, 0o600))
}

// storeIndexes writes v's manifests and then its state.
func (s *Site) storeIndexes(v *snapshot) error {
	for id, m := range v.manifests {
		if err := s.blobs.put(id, m.encoded); err != nil {
			return err
		}
	}
	return s.writeUsingReserve(func() error { return s.blobs.put(v.head.State, v.encoded) })
}

// writeUsingReserve calls write. If the disk is full, it frees the reserved space and retries.
func (s *Site) writeUsingReserve(write func() error) error {
	err := write()
	if errors.Is(err, ErrNoSpace) && os.Remove(s.file(reserveFile)) == nil {
		_ = durable.SyncDir(s.file("")) // some file systems reuse space only after a commit
		return write()
	}
	return err
}

// reserveDiskSpace preallocates disk space for the next state, or as much of it as is available.
func (s *Site) reserveDiskSpace() {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	v := s.savedState
	if len(v.Versions) == 0 {
		s.blobs.remove(s.file(reserveFile))
		return
	}
	f, err := os.OpenFile(s.file(reserveFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return // the next maintenance tries again
	}
	defer f.Close()
	// A rollback may retain all live files, and a forget adds a tombstone for all others.
	const tombstoneBytes = 17
	size := int64(16*blockBytes + len(v.encoded) + 2*len(v.live().encoded) + tombstoneBytes*min(len(v.files()), tombstonesMax))
	for size >= blockBytes && unix.Fallocate(int(f.Fd()), 0, 0, size) != nil {
		size /= 2
	}
}

// findCompleteVersions returns the complete versions on this node's disk, newest first, even if no
// state lists them.
func (s *Site) findCompleteVersions() *snapshot {
	found := newSnapshot(0, &snapshot{})
	for _, h := range s.blobs.hashes() {
		m, written := s.readManifest(h)
		if m == nil || len(s.blobs.missingFiles(m.Files)) > 0 {
			continue
		}
		if version, err := m.toVersion("(recovered)", written); err == nil && version.ID == h {
			found.addVersion(version, m, activation{})
		}
	}
	slices.SortFunc(found.Versions, func(a, b Version) int { return b.Time.Compare(a.Time) })
	return found
}

// readManifest parses a blob as a manifest. It returns nil if the blob is not a valid one.
func (s *Site) readManifest(h Hash) (m *manifest, written time.Time) {
	const prefix = `{"files":[{"path":`
	f, err := os.Open(s.blobs.path(h))
	if err != nil {
		return nil, written
	}
	defer f.Close()
	start := make([]byte, len(prefix))
	_, _ = f.ReadAt(start, 0) // a short read does not match
	info, err := f.Stat()
	if err != nil || string(start) != prefix || json.NewDecoder(io.LimitReader(f, IndexBytesMax)).Decode(&m) != nil {
		return nil, written
	}
	checked, err := newManifest(m.Files, m.SPA)
	if err != nil {
		return nil, written
	}
	checked.Rules = m.Rules
	return checked, info.ModTime()
}
