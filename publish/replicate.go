package publish

// replicate.go fetches heads, states and files from other nodes.

import (
	"bufio"
	"bytes"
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

	"edgecdn/internal/wait"
)

const (
	joinTimeout      = 3 * time.Second
	refreshTimeout   = 2 * time.Second
	pollInterval     = 50 * time.Millisecond
	retryInterval    = 5 * time.Second
	maintainInterval = 10 * time.Minute
)

// join waits briefly for a first peer and fetches its heads, so that a node that was offline does not
// start by serving an outdated version.
func (s *Sites) join(ctx context.Context) {
	deadline := time.Now().Add(joinTimeout)
	for len(s.sourcePeers("")) == 0 && (s.node.Cluster.Searching() || len(s.peers()) > 0) && time.Now().Before(deadline) {
		if !wait.For(ctx, pollInterval) {
			return
		}
	}
	s.refreshHeads()
}

// refreshHeads fetches the current heads of all reachable peers, and returns the peers that responded.
// Concurrent callers share one round of requests.
func (s *Sites) refreshHeads() []string {
	called := time.Now()
	s.refreshLock <- struct{}{}
	defer func() { <-s.refreshLock }()
	if !s.lastRefreshStart.After(called) {
		s.lastRefreshStart = time.Now()
		s.lastRefreshPeers = s.fetchHeads(context.Background(), s.sourcePeers(""))
	}
	return s.lastRefreshPeers
}

func (s *Sites) fetchHeads(ctx context.Context, peers []string) (responded []string) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	var calls sync.WaitGroup
	responded = make([]string, len(peers))
	for i, peer := range peers {
		calls.Go(func() {
			if err := s.call(ctx, peer, opHeads, message{}); err == nil || errors.Is(err, errCannotPublish) {
				responded[i] = peer
				s.headSync.markResponded(peer)
				s.wake()
			}
		})
	}
	calls.Wait()
	return slices.DeleteFunc(responded, func(peer string) bool { return peer == "" })
}

// RecordPeerHead records a head that another node has announced or reported.
func (s *Sites) RecordPeerHead(name string, h Head) {
	if s.holdsPreviews() && s.previews.hasExpired(h.Time) {
		return
	}
	site, release, err := s.acquire(name, false)
	if err != nil {
		s.log.Warn("publish: ignoring a site from another node", "err", err)
		return
	}
	defer release()
	site.queueHead(h)
}

// announce sends the current head to the cluster if it is later than the last announced one.
func (s *Site) announce() {
	cluster, head := s.sites.node.Cluster, s.currentState.Load().head
	if cluster == nil || s.IsPreview() || !s.exists() || !head.after(cluster.Announced(s.name)) {
		return
	}
	if err := cluster.Announce(s.name, head); err != nil {
		s.sites.log.Warn("publish: cannot announce a version", "host", s.name, "err", err)
	}
}

// load returns the snapshot for a head, from memory, disk or peers. The peer named from is tried first.
func (s *Site) load(ctx context.Context, h Head, from string) (*snapshot, error) {
	s.mu.Lock()
	current, staged := s.currentState.Load(), s.stagedStates[h]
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
	if len(v.History.Changes) == 0 {
		v.History = legacyHistory(h, v.Versions)
	}
	if len(v.History.Activations) != len(v.Versions) || slices.ContainsFunc(v.Versions, func(version Version) bool { return !v.hasVersion(version.ID) }) {
		return nil, fail(ErrUnavailable, "state %s is malformed", h.State.Short())
	}
	return v, s.loadManifests(ctx, v, from)
}

// loadManifests fills in v.manifests. Only the live version's manifest is required.
func (s *Site) loadManifests(ctx context.Context, v *snapshot, from string) (err error) {
	known := s.currentState.Load().manifests
	for i, version := range v.Versions {
		m := known[version.ID]
		if m == nil {
			m = new(manifest)
			if m.encoded, err = s.readIndex(ctx, version.ID, from, m); i > 0 && errors.Is(err, ErrNotFound) {
				continue // maintain tries again
			} else if err != nil {
				return err
			}
		}
		v.manifests[version.ID] = m
	}
	return nil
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

// readLocal returns up to n bytes of a stored blob, or of an index of the current state,
// which may not be saved yet.
func (s *Site) readLocal(h Hash, off, n int64) (io.ReadCloser, error) {
	stored, err := s.blobs.open(h, off, n)
	if err == nil {
		return stored, nil
	}
	v := s.currentState.Load()
	index := v.encoded
	if m := v.manifests[h]; m != nil {
		index = m.encoded
	} else if h != v.head.State || index == nil {
		return nil, err
	}
	return io.NopCloser(io.NewSectionReader(bytes.NewReader(index), off, n)), nil
}

// readRemote is like readLocal, but reads from the first peer that has the blob.
func (s *Site) readRemote(ctx context.Context, h Hash, off, n int64, from string) (io.ReadCloser, error) {
	last := fail(ErrNotFound, "no reachable node has file %s", h.Short())
	for _, peer := range s.sites.sourcePeers(from) {
		body, err := s.sites.send(ctx, peer, opRead, message{Site: s.name, Blobs: []Hash{h}, Offset: off, Length: n})
		if err == nil {
			return body, nil
		} else if !errors.Is(err, ErrNotFound) && !errors.Is(err, errCannotPublish) {
			last = fmt.Errorf("read from %s: %w", peer, err)
		}
	}
	return nil, last
}

// fetch copies the missing blobs of files from peers, as one stream per peer. Blobs that no peer has
// stay missing, which is not an error.
func (s *Site) fetch(ctx context.Context, files []File, from string) (last error) {
	for _, peer := range s.sites.sourcePeers(from) {
		hashes, err := s.ensureSpace(files, WholeLimit)
		if err != nil || len(hashes) == 0 {
			return err
		}
		for chunk := range slices.Chunk(hashes, filesMax) {
			if err := s.fetchFrom(ctx, peer, chunk, from == ""); errors.Is(err, ErrNoSpace) {
				return err
			} else if err != nil && !errors.Is(err, errCannotPublish) {
				last = fail(ErrUnavailable, "copy from %s: %v", peer, err)
			}
		}
	}
	if len(s.blobs.missingFiles(files)) == 0 {
		return nil
	}
	return last
}

// fetchFrom copies blobs from a peer. If forReadiness is true, the peer has any of them and the current
// state is incomplete, a starting node stays unready during the copy.
func (s *Site) fetchFrom(ctx context.Context, peer string, hashes []Hash, forReadiness bool) error {
	body, err := s.sites.send(ctx, peer, opBlobs, message{Site: s.name, Blobs: hashes})
	if err != nil {
		return err
	}
	defer body.Close()
	archive := bufio.NewReaderSize(body, 1)                                            // larger reads bypass it
	if first, _ := archive.Peek(1); forReadiness && len(first) == 1 && first[0] != 0 { // not an empty archive
		s.copyInProgress.Store(s.awaitsFiles(s.currentState.Load()))
	}
	return s.Upload(archive, WholeLimit)
}

// stage writes the snapshot v, and the files of the version that v marks as live, to disk without
// serving them. maintain later fetches any missing files of earlier versions.
func (s *Site) stage(ctx context.Context, v *snapshot, from string) error {
	s.diskMu.Lock() // wait for a running collection, which does not know about v
	s.mu.Lock()
	if len(s.stagedStates) >= stagedMax { // left by coordinators that died
		oldest := v.head
		for h := range s.stagedStates {
			if oldest == v.head || oldest.after(h) {
				oldest = h
			}
		}
		delete(s.stagedStates, oldest)
	}
	s.stagedStates[v.head] = stagedState{v, time.Now().Add(TimeoutMax)}
	s.mu.Unlock()
	s.diskMu.Unlock()
	err := cmp.Or(s.fetch(ctx, v.live().Files, from), s.checkComplete(v))
	if err == nil {
		err = s.storeIndexes(v)
	}
	if err != nil {
		s.unstage(v.head)
	}
	if errors.Is(err, ErrNoSpace) {
		s.blobs.unpinAll()
		s.collectGarbage()
	}
	return err
}

// unstage drops a staged state. Its files stay pinned for the next attempt.
func (s *Site) unstage(h Head) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.stagedStates, h)
}
