package publish

// How a node gets the heads, states and files that other nodes have.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

const (
	joinTimeout      = 3 * time.Second
	refreshTimeout   = 2 * time.Second
	pollInterval     = 50 * time.Millisecond
	retryInterval    = 5 * time.Second
	maintainInterval = 10 * time.Minute
)

// join waits briefly for a first peer and asks for its heads, so that a node that was
// away does not begin by serving an outdated version.
func (s *Sites) join(ctx context.Context) {
	deadline := time.Now().Add(joinTimeout)
	for len(s.sources("")) == 0 && (s.node.Cluster.Searching() || len(s.peers()) > 0) && time.Now().Before(deadline) {
		if !pause(ctx, pollInterval) {
			return
		}
	}
	s.refresh()
}

// pause waits, and reports false if ctx ended first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// refresh learns the heads that reachable peers have now. Concurrent callers share a round.
func (s *Sites) refresh() {
	called := time.Now()
	s.refreshing.Lock()
	defer s.refreshing.Unlock()
	if s.refreshed.After(called) {
		return
	}
	s.refreshed = time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), refreshTimeout)
	defer cancel()
	var asked sync.WaitGroup
	for _, peer := range s.sources("") {
		asked.Go(func() { _ = s.call(ctx, peer, opHeads, message{}) }) // else the cluster tells later
	}
	asked.Wait()
}

// Learn takes a head that the cluster announced.
func (s *Sites) Learn(name string, h Head) {
	site, err := s.admit(name)
	if err != nil {
		s.log.Warn("publish: a site of another node is ignored", "err", err)
		return
	}
	site.learn(h)
}

// announce tells the cluster the current head if it knows only an earlier one.
func (s *Site) announce() {
	cluster, head := s.sites.node.Cluster, s.current.Load().head
	if cluster == nil || !s.exists() || !head.after(cluster.Announced(s.name)) {
		return
	}
	if err := cluster.Announce(s.name, head); err != nil {
		s.sites.log.Warn("publish: cannot announce a version", "host", s.name, "err", err)
	}
}

// load returns the snapshot of a head, from memory, disk or peers. from is asked first.
func (s *Site) load(ctx context.Context, h Head, from string) (*snapshot, error) {
	s.mu.Lock()
	current, staged := s.current.Load(), s.staged[h]
	s.mu.Unlock()
	if current.head == h {
		return current, nil
	} else if staged.snapshot != nil {
		return staged.snapshot, nil
	}
	v := &snapshot{head: h, manifests: map[Hash]*manifest{}}
	var err error
	if v.encoded, err = s.readIndex(ctx, h.State, from, &v.state); err != nil {
		return nil, err
	}
	if v.Format != stateFormat {
		return nil, fail(ErrUnavailable, "the site has format %d, which needs a newer edge", v.Format)
	}
	for i, version := range v.Versions {
		m := current.manifests[version.ID]
		if m == nil {
			m = new(manifest)
			m.encoded, err = s.readIndex(ctx, version.ID, from, m)
			if i > 0 && errors.Is(err, ErrNotFound) {
				continue // only a rollback to it is lost
			} else if err != nil {
				return nil, err
			}
		}
		v.manifests[version.ID] = m
	}
	return v, nil
}

// readIndex decodes a manifest or state and returns its blob.
func (s *Site) readIndex(ctx context.Context, h Hash, from string, index any) ([]byte, error) {
	r, err := s.readLocal(h, 0, IndexBytesMax)
	if err != nil {
		r, err = s.readRemote(ctx, h, 0, IndexBytesMax, from)
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	content, err := io.ReadAll(io.LimitReader(r, IndexBytesMax))
	if err != nil || sha256.Sum256(content) != h {
		return nil, cmp.Or(err, fmt.Errorf("file list %s has the wrong hash", h.Short()))
	}
	return content, json.Unmarshal(content, index)
}

// section is a part of an open blob.
type section struct {
	*io.SectionReader
	io.Closer
}

// readLocal returns up to n bytes of a stored blob.
func (s *Site) readLocal(h Hash, off, n int64) (io.ReadCloser, error) {
	f, _, err := s.blobs.open(h)
	if err != nil {
		return nil, err
	}
	return section{io.NewSectionReader(f, off, n), f}, nil
}

// readRemote is readLocal on the first peer that has the blob.
func (s *Site) readRemote(ctx context.Context, h Hash, off, n int64, from string) (io.ReadCloser, error) {
	last := fail(ErrNotFound, "no reachable node has file %s", h.Short())
	for _, peer := range s.sites.sources(from) {
		body, err := s.sites.send(ctx, peer, opRead, message{Site: s.name, Blobs: []Hash{h}, Offset: off, Length: n})
		if err == nil {
			return body, nil
		} else if !errors.Is(err, ErrNotFound) {
			last = fmt.Errorf("read from %s: %w", peer, err)
		}
	}
	return nil, last
}

// fetch copies the missing blobs of files from peers, in one stream for each peer asked.
// Blobs that no peer has stay missing, without an error.
func (s *Site) fetch(ctx context.Context, files []File, from string) (last error) {
	for _, peer := range s.sites.sources(from) {
		hashes, err := s.makeRoom(files)
		if err != nil || len(hashes) == 0 {
			return err
		}
		for some := range slices.Chunk(hashes, filesMax) {
			if err := s.fetchFrom(ctx, peer, some); errors.Is(err, ErrNoSpace) {
				return err
			} else if err != nil {
				last = fail(ErrUnavailable, "copy from %s: %v", peer, err)
			}
		}
	}
	if len(s.blobs.missing(files)) == 0 {
		return nil
	}
	return last
}

func (s *Site) fetchFrom(ctx context.Context, peer string, hashes []Hash) error {
	body, err := s.sites.send(ctx, peer, opBlobs, message{Site: s.name, Blobs: hashes})
	if err != nil {
		return err
	}
	defer body.Close()
	return s.Upload(body)
}

// stage puts v and its live version on disk without serving it. Files of earlier versions
// that this node lacks are left to maintain.
func (s *Site) stage(ctx context.Context, v *snapshot, from string) error {
	s.disk.Lock() // a collection in progress does not know of v
	s.mu.Lock()
	if len(s.staged) >= stagedMax { // left by coordinators that died
		oldest := v.head
		for h := range s.staged {
			if oldest == v.head || oldest.after(h) {
				oldest = h
			}
		}
		delete(s.staged, oldest)
	}
	s.staged[v.head] = stagedState{v, time.Now().Add(TimeoutMax)}
	s.mu.Unlock()
	s.disk.Unlock()
	err := s.fetch(ctx, v.live().Files, from)
	if err == nil {
		err = s.storeIndexes(v)
	}
	if err != nil {
		s.unstage(v.head)
	}
	if errors.Is(err, ErrNoSpace) {
		s.blobs.unpinAll()
		s.collect()
	}
	return err
}

// unstage drops a staged state. Its files stay pinned for the next attempt.
func (s *Site) unstage(h Head) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.staged, h)
}

// claimMaintenance reports whether maintain is due. If so the caller must run it.
func (s *Site) claimMaintenance() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.maintaining || time.Now().Before(s.maintainAt) && !s.blobs.damaged.Swap(false) {
		return false
	}
	s.maintaining, s.maintainAt = true, time.Now().Add(maintainInterval)
	return true
}

// maintain brings the disk in line with the latest state.
func (s *Site) maintain(ctx context.Context) {
	err := s.complete(ctx)
	s.collect()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.maintaining = false
	s.missing.Store(int64(len(s.blobs.missing(s.current.Load().files()))))
	if s.maintainAt.IsZero() { // the head moved meanwhile
		s.sites.wake()
	} else if err != nil || s.missing.Load() > 0 {
		s.maintainAt = time.Now().Add(retryInterval)
	}
	if err == nil || ctx.Err() != nil {
		s.problem = ""
		return
	}
	if s.problem == "" {
		s.sites.log.Warn("publish: a site is incomplete on this node", "host", s.name, "err", err)
	}
	s.problem = err.Error()
}

// complete copies what is missing of the latest state, the live version first.
func (s *Site) complete(ctx context.Context) error {
	v, err := s.catchUp(ctx)
	if err != nil || v.head == (Head{}) {
		return err
	}
	if err := s.fetch(ctx, v.live().Files, ""); err != nil {
		return err
	}
	s.disk.Lock()
	if err = s.save(v); s.saved == v {
		err = s.storeIndexes(v) // again, in case one was damaged
	}
	s.disk.Unlock()
	if err != nil {
		return err
	}
	return s.fetch(ctx, v.files(), "")
}
