package publish

// One site on one node. A state passes through up to four roles here:
//
//	staged   its files are on disk, and a coordinator may move the head to it
//	latest   the latest head that this node has heard of names it
//	current  requests are answered from it; files not yet on disk are read from peers
//	saved    its live version is complete on disk, and a restart begins with it
//
// Lock order: loading, disk, mu, blobs.mu.

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/internal/durable"
)

// Site is a published site.
type Site struct {
	sites    *Sites
	name     string
	headFile string
	blobs    *blobs

	latest  atomic.Pointer[latest]   // written under mu
	current atomic.Pointer[snapshot] // written under mu
	missing atomic.Int64             // files of current that are not on disk
	loading chan struct{}            // a lock, held while the latest state is loaded

	disk  sync.Mutex // held to save and to collect
	saved *snapshot

	mu      sync.Mutex
	staged  map[Head]stagedState
	changes map[*Change]bool // in progress; their files are not collected
	// replaced has files whose paths have other content now, for downloads in progress.
	replaced    map[pathAndHash]File
	maintaining bool
	maintainAt  time.Time
	problem     string // why the last maintenance failed
}

type latest struct {
	Head
	cacheVersion string
}

type stagedState struct {
	*snapshot
	expires time.Time
}

type pathAndHash struct {
	path string
	hash Hash
}

func newSite(sites *Sites, name string) *Site {
	dir := filepath.Join(sites.node.Dir, name)
	s := &Site{
		sites: sites, name: name, headFile: filepath.Join(dir, "head.json"), loading: make(chan struct{}, 1),
		blobs: &blobs{dir: filepath.Join(dir, "blobs"), sites: sites, index: map[Hash]*blob{}},
		saved: &snapshot{}, changes: map[*Change]bool{}, staged: map[Head]stagedState{}, replaced: map[pathAndHash]File{},
	}
	s.setHead(Head{})
	s.current.Store(s.saved)
	return s
}

func (s *Site) head() Head   { return s.latest.Load().Head }
func (s *Site) exists() bool { return s.head() != Head{} }

func (s *Site) setHead(h Head) { s.latest.Store(&latest{h, rand.Text()[:13]}) }

// Names returns all host names under which the site is served.
func (s *Site) Names() []string {
	names := []string{s.name}
	for _, other := range (*s.sites.hosts.Load())[s.name] {
		if other != s {
			names = append(names, other.name)
		}
	}
	return names
}

// Status is a site as one node has it.
type Status struct {
	Host     string    `json:"host"`
	Versions []Version `json:"versions"` // the live one first
	// MissingFiles are not on this node's disk yet.
	MissingFiles int64  `json:"missing_files"`
	Problem      string `json:"problem,omitempty"`
}

// Status describes the site.
func (s *Site) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Status{s.name, append([]Version{}, s.current.Load().Versions...), s.missing.Load(), s.problem}
}

// restore reads the site from disk. Damage does not stop the node: peers or the next
// publish repair it.
func (s *Site) restore() error {
	if err := s.blobs.load(); err != nil {
		return err
	}
	text, err := os.ReadFile(s.headFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var head Head
	if err = json.Unmarshal(text, &head); err == nil {
		s.setHead(head)
		s.saved, err = s.catchUp(context.Background())
		s.blobs.pin(s.saved.blobs(), time.Time{})
	}
	if err != nil {
		s.sites.log.Error("publish: cannot read a site: unless another node has it, publish it again", "file", s.headFile, "err", err)
	}
	return nil
}

// learn notes a head if it is later than the known one.
func (s *Site) learn(h Head) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !h.after(s.head()) {
		return
	}
	s.setHead(h)
	s.maintainAt = time.Time{}
	s.sites.wake()
}

// catchUp makes the latest state current. It returns the current one even with an error.
func (s *Site) catchUp(ctx context.Context) (*snapshot, error) {
	if v := s.current.Load(); v.head == s.head() {
		return v, nil
	}
	select {
	case s.loading <- struct{}{}:
		defer func() { <-s.loading }()
	case <-ctx.Done():
		return s.current.Load(), ctx.Err()
	}
	for {
		head := s.head()
		v, err := s.load(ctx, head, "")
		if err == nil {
			s.activate(v)
		} else if errors.Is(err, ErrNotFound) {
			s.sites.refresh() // the peers may have replaced that state already
		}
		if err == nil || s.head() == head {
			return s.current.Load(), err
		}
	}
}

// activate answers requests from v, unless a later state is current.
func (s *Site) activate(v *snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.current.Load()
	if !v.head.after(old.head) {
		return
	}
	for _, f := range old.live().Files {
		if now, ok := v.live().find(f.Path); ok && now.Hash != f.Hash && len(s.replaced) < filesMax {
			s.replaced[pathAndHash{f.Path, f.Hash}] = f
		}
	}
	if v.Forgotten != old.Forgotten {
		clear(s.replaced)
	}
	s.missing.Store(int64(len(s.blobs.missing(v.files()))))
	s.current.Store(v)
	s.sites.stats.Switches.Add(1)
}

// checkComplete fails unless all files of v's live version are on disk.
func (s *Site) checkComplete(v *snapshot) error {
	if lacking := s.blobs.missing(v.live().Files); len(lacking) > 0 {
		return fail(ErrUnavailable, "%d of the version's files are not on this node's disk, such as %q", len(lacking), lacking[0].Path)
	}
	return nil
}

// save makes v the state that a restart begins with. s.disk is held.
func (s *Site) save(v *snapshot) error {
	if !v.head.after(s.saved.head) {
		return nil
	}
	if err := s.storeIndexes(v); err != nil {
		return err
	}
	text, _ := json.Marshal(v.head) // cannot fail
	if err := durable.WriteFile(s.headFile, text, 0o600); err != nil {
		return diskError(err)
	}
	s.blobs.pin(v.blobs(), time.Time{})
	if len(v.Versions) == 0 {
		s.blobs.unpinAll()
	} else if v.Forgotten != s.saved.Forgotten {
		s.blobs.pin(s.saved.blobs(), time.Time{})
	}
	s.saved = v
	return nil
}

// storeIndexes writes v's manifests and then its state. A state is thus on disk only if
// its live version is complete there.
func (s *Site) storeIndexes(v *snapshot) error {
	if err := s.checkComplete(v); err != nil {
		return err
	}
	for id, m := range v.manifests {
		if err := s.blobs.put(id, m.encoded); err != nil {
			return err
		}
	}
	return s.blobs.put(v.head.State, v.encoded)
}

// apply switches to a head, or to a later one, and saves it.
func (s *Site) apply(ctx context.Context, h Head) error {
	s.learn(h)
	v, err := s.catchUp(ctx)
	if err != nil {
		return err
	}
	s.disk.Lock() // also waits for a commit in progress, which the coordinator then learns of
	defer s.disk.Unlock()
	return s.save(v)
}

// collect removes the blobs that nothing refers to.
func (s *Site) collect() { s.blobs.erase(s.dropUnused()...) }

func (s *Site) dropUnused() []Hash {
	s.disk.Lock()
	defer s.disk.Unlock()
	s.mu.Lock()
	current, now := s.current.Load(), time.Now()
	maps.DeleteFunc(s.staged, func(h Head, st stagedState) bool { return !h.after(current.head) || now.After(st.expires) })
	used := slices.Compact([]*snapshot{current, s.saved})
	for _, st := range s.staged {
		used = append(used, st.snapshot)
	}
	s.mu.Unlock()
	if current.head != s.head() {
		return nil // what the latest state refers to is not known
	}
	keep := map[Hash]bool{}
	for _, v := range used {
		for _, f := range v.blobs() {
			keep[f.Hash] = true
		}
	}
	s.mu.Lock()
	for c := range s.changes {
		for _, f := range c.Files {
			keep[f.Hash] = true
		}
	}
	maps.DeleteFunc(s.replaced, func(k pathAndHash, _ File) bool { return !keep[k.hash] })
	s.mu.Unlock()
	return s.blobs.sweep(keep)
}

// store runs write on a batch. If space runs out, unpublished uploads are removed.
func (s *Site) store(write func(*batch) error) error {
	b := &batch{blobs: s.blobs}
	err := cmp.Or(write(b), b.commit())
	if errors.Is(err, ErrNoSpace) {
		s.sites.stats.NoSpace.Add(1)
		s.blobs.unpinAll()
		s.collect()
	}
	return err
}

// Missing returns the hashes that must be uploaded before files can be published. It
// fails if they would not fit.
func (s *Site) Missing(files []File) ([]Hash, error) {
	if _, err := newManifest(files, false); err != nil {
		return nil, err
	}
	s.blobs.pin(files, time.Now().Add(pinTime))
	return s.makeRoom(files)
}

// makeRoom returns the missing blobs of files, and removes other unpublished uploads if
// that is needed to fit them.
func (s *Site) makeRoom(files []File) ([]Hash, error) {
	hashes, need := []Hash{}, int64(0)
	for _, f := range s.blobs.missing(files) {
		hashes, need = append(hashes, f.Hash), need+diskBytes(f.Size)
	}
	if s.sites.checkRoom(need) == nil {
		return hashes, nil
	}
	s.blobs.unpinAll()
	s.blobs.pin(files, time.Now().Add(pinTime))
	s.collect()
	err := s.sites.checkRoom(need)
	if err != nil {
		s.sites.stats.NoSpace.Add(1)
	}
	return hashes, err
}
