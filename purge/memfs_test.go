package purge

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

var errProcessCrashed = errors.New("the process is dead")

// memFS is an in-memory file system that can inject errors and crashes. A simulated power cut may lose
// unsynced data.
type memFS struct {
	mu           sync.Mutex
	rng          *rand.Rand
	files        map[string]*memFile // the current directory entries
	durableFiles map[string]*memFile // the synced directory entries

	mutatingCalls int                         // number of mutating calls so far
	crashAtOp     int                         // the mutating call at which the process crashes; 0 for never
	crashed       bool                        // the process has crashed, so all calls fail
	fault         func(op, path string) error // may be nil
	callsByOp     map[string]int              // number of calls per operation

	syncStarted   chan<- struct{}
	syncUnblocked <-chan struct{}
}

// memFile is one file. Each unsynced sector may be lost independently.
type memFile struct {
	data, syncedData []byte
}

const sectorBytes = 64 // small, so that small writes tear

func newMemFS(seed uint64) *memFS {
	return &memFS{
		rng: rand.New(rand.NewPCG(seed, 1)), files: map[string]*memFile{}, durableFiles: map[string]*memFile{},
		callsByOp: map[string]int{},
	}
}

// recordCall counts a call and returns its injected error, if any. last is set if the process crashes
// in this call. mu is held.
func (m *memFS) recordCall(op, path string) (last bool, err error) {
	m.callsByOp[op]++
	if m.crashed {
		return false, errProcessCrashed
	}
	if m.fault != nil {
		if err := m.fault(op, path); err != nil {
			return false, &os.PathError{Op: op, Path: path, Err: err}
		}
	}
	if op == "read" || op == "list" || op == "open" {
		return false, nil
	}
	m.mutatingCalls++
	if m.crashAtOp != 0 && m.mutatingCalls >= m.crashAtOp {
		m.crashed = true
		return true, errProcessCrashed
	}
	return false, nil
}

func (m *memFS) injectFault(fault func(op, path string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fault = fault
}

// restart returns the file system that the next process finds after kill -9 or, if power is set, a
// power cut.
func (m *memFS) restart(power bool) *memFS {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashed = true
	next := newMemFS(m.rng.Uint64())
	names := m.files
	if power {
		names = map[string]*memFile{}
		for _, name := range slices.Sorted(maps.Keys(m.durableFiles)) { // a removal that was not synced may be undone
			if f := m.durableFiles[name]; m.files[name] == f || m.rng.IntN(2) == 0 {
				names[name] = f
			}
		}
		for _, name := range slices.Sorted(maps.Keys(m.files)) { // a new name that was not synced may be lost
			if f := m.files[name]; m.durableFiles[name] == f || m.rng.IntN(2) == 0 {
				names[name] = f
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		f := names[name]
		data := slices.Clone(f.data)
		if power {
			data = m.contentAfterPowerCut(f)
		}
		kept := &memFile{data: data, syncedData: slices.Clone(data)}
		next.files[name], next.durableFiles[name] = kept, kept
	}
	return next
}

// contentAfterPowerCut returns a file's content after a power cut. Each sector has either its old or
// its new bytes, and the length is between the old and the new one.
func (m *memFS) contentAfterPowerCut(f *memFile) []byte {
	least, most := min(len(f.data), len(f.syncedData)), max(len(f.data), len(f.syncedData))
	size := least
	if most > least {
		size += m.rng.IntN(most - least + 1)
	}
	data := make([]byte, size)
	for at := 0; at < size; at += sectorBytes {
		from := f.data
		if m.rng.IntN(2) == 0 {
			from = f.syncedData
		}
		if at < len(from) {
			copy(data[at:min(at+sectorBytes, size)], from[at:])
		}
	}
	return data
}

func (m *memFS) mkdir(string) error { return nil }

func (m *memFS) list(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.recordCall("list", dir); err != nil {
		return nil, err
	}
	var all []string
	for name := range m.files {
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
			all = append(all, rest)
		}
	}
	return all, nil
}

func (m *memFS) open(path string) (file, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.recordCall("open", path); err != nil {
		return nil, err
	}
	f := m.files[path]
	if f == nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}
	return &memHandle{m, path, f}, nil
}

func (m *memFS) create(path string) (file, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.recordCall("create", path); err != nil {
		return nil, err
	}
	f := m.files[path]
	if f == nil {
		f = &memFile{}
		m.files[path] = f
	}
	f.data = nil
	return &memHandle{m, path, f}, nil
}

func (m *memFS) remove(path string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.recordCall("remove", path); err != nil {
		return err
	}
	delete(m.files, path)
	return nil
}

// rename is durable at once, which is the worst case for a file whose content was not synced.
func (m *memFS) rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.recordCall("rename", from); err != nil {
		return err
	}
	m.files[to] = m.files[from]
	m.durableFiles[to] = m.files[from]
	delete(m.files, from)
	delete(m.durableFiles, from)
	return nil
}

func (m *memFS) syncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.recordCall("syncdir", dir); err != nil {
		return err
	}
	for name := range m.durableFiles {
		if filepath.Dir(name) == dir {
			delete(m.durableFiles, name)
		}
	}
	for name, f := range m.files {
		if filepath.Dir(name) == dir {
			m.durableFiles[name] = f
		}
	}
	return nil
}

type memHandle struct {
	fs   *memFS
	path string
	file *memFile
}

func (h *memHandle) ReadAt(p []byte, off int64) (int, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if _, err := h.fs.recordCall("read", h.path); err != nil {
		return 0, err
	}
	if off >= int64(len(h.file.data)) {
		return 0, io.EOF
	}
	n := copy(p, h.file.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (h *memHandle) WriteAt(p []byte, off int64) (int, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	last, err := h.fs.recordCall("write", h.path)
	switch {
	case last:
		p = p[:h.fs.rng.IntN(len(p)+1)]
	case errors.Is(err, syscall.ENOSPC): // a full disk writes a prefix
		p = p[:h.fs.rng.IntN(len(p)+1)]
	case err != nil:
		return 0, err
	}
	if grow := int(off) + len(p) - len(h.file.data); grow > 0 {
		h.file.data = append(h.file.data, make([]byte, grow)...)
	}
	return copy(h.file.data[off:], p), err
}

// blockSyncs makes every sync send on entered and then wait for until.
func (m *memFS) blockSyncs(entered chan<- struct{}, until <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.syncStarted, m.syncUnblocked = entered, until
}

func (h *memHandle) Sync() error {
	h.fs.mu.Lock()
	entered, until := h.fs.syncStarted, h.fs.syncUnblocked
	h.fs.mu.Unlock()
	if entered != nil {
		entered <- struct{}{}
		<-until
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if _, err := h.fs.recordCall("sync", h.path); err != nil {
		return err
	}
	h.file.syncedData = slices.Clone(h.file.data)
	return nil
}

func (h *memHandle) Truncate(size int64) error {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if _, err := h.fs.recordCall("truncate", h.path); err != nil {
		return err
	}
	h.file.data = h.file.data[:min(int64(len(h.file.data)), size)]
	return nil
}

func (h *memHandle) Close() error { return nil }
