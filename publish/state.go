package publish

// The state of a site, and how a change turns it into the next one.

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Head names the current state of a site. The zero Head means that nothing was published.
type Head struct {
	// Time is in Unix nanoseconds, and always after that of the state it was built on.
	Time  int64 `json:"time"`
	State Hash  `json:"state"`
}

func (h Head) after(other Head) bool {
	return cmp.Or(cmp.Compare(h.Time, other.Time), bytes.Compare(h.State[:], other.State[:])) > 0
}

// Version describes a published version.
type Version struct {
	ID    Hash      `json:"id"`
	Time  time.Time `json:"time"`
	Actor string    `json:"actor"`
	Files int       `json:"files"`
	Bytes int64     `json:"bytes"`
	// Previous was live when this version was published; a rollback returns to it.
	Previous Hash `json:"previous,omitzero"`
}

const (
	stateFormat  = 1
	ancestorsMax = 32
)

type state struct {
	Format int `json:"format"`
	// Versions are ordered by when they were last live: the first is live now.
	Versions []Version      `json:"versions"`
	Retained []retainedFile `json:"retained"` // sorted by path
	// Forgotten is the time of the last head that dropped all earlier files.
	Forgotten int64 `json:"forgotten,omitempty"`
	// Ancestors are the last states that this one was built on, the latest first.
	Ancestors []Hash `json:"ancestors"`
}

// retainedFile is a file of an earlier version that the live version lacks.
type retainedFile struct {
	File
	Until time.Time `json:"until"`
}

// snapshot is a state with its manifests. It is immutable.
type snapshot struct {
	state
	head      Head
	encoded   []byte // the state's blob
	manifests map[Hash]*manifest
}

func (v *snapshot) live() *manifest {
	if len(v.Versions) == 0 {
		return &manifest{}
	}
	return v.manifests[v.Versions[0].ID]
}

// files returns the files of all versions and those that are still retained.
func (v *snapshot) files() (all []File) {
	for _, m := range v.manifests {
		all = append(all, m.Files...)
	}
	now := time.Now()
	for _, f := range v.Retained {
		if now.Before(f.Until) {
			all = append(all, f.File)
		}
	}
	return all
}

// blobs returns files, and entries with only a hash for the state and the manifests.
func (v *snapshot) blobs() []File {
	all := append(v.files(), File{Hash: v.head.State})
	for _, version := range v.Versions {
		all = append(all, File{Hash: version.ID})
	}
	return all
}

// successor builds the snapshot in which version, with manifest m, is live. If m is nil
// the site is empty.
func (v *snapshot) successor(version Version, m *manifest, forget bool, cfg *Config, stats *Stats) (next *snapshot, err error) {
	now := time.Now().UTC()
	next = &snapshot{head: Head{Time: max(now.UnixNano(), v.head.Time+1)}, manifests: map[Hash]*manifest{}}
	next.Format, next.Forgotten = stateFormat, next.head.Time
	next.Ancestors = append([]Hash{v.head.State}, v.Ancestors[:min(len(v.Ancestors), ancestorsMax-1)]...)
	if m != nil {
		next.Versions, next.manifests[version.ID] = []Version{version}, m
	}
	if m != nil && !forget {
		for _, old := range v.Versions {
			if old.ID != version.ID && v.manifests[old.ID] != nil && len(next.Versions) < cfg.Keep {
				next.Versions, next.manifests[old.ID] = append(next.Versions, old), v.manifests[old.ID]
			}
		}
		next.Forgotten, next.Retained = v.Forgotten, v.retain(m, now, *cfg.Previous, stats)
	}
	next.encoded, next.head.State, err = encode(next.state)
	return next, err
}

// retain returns the files that are still served once m is live.
func (v *snapshot) retain(m *manifest, now time.Time, span time.Duration, stats *Stats) []retainedFile {
	all := slices.Clone(v.Retained)
	for _, f := range v.live().Files {
		all = append(all, retainedFile{f, now.Add(span)})
	}
	all = slices.DeleteFunc(all, func(f retainedFile) bool {
		_, live := m.find(f.Path)
		return live || isHTML(f.Path) || !now.Before(f.Until)
	})
	if len(all) > retainedMax {
		stats.RetainedDropped.Add(uint64(len(all) - retainedMax))
		slices.SortFunc(all, func(a, b retainedFile) int { return b.Until.Compare(a.Until) })
		all = all[:retainedMax]
	}
	slices.SortFunc(all, func(a, b retainedFile) int { return strings.Compare(a.Path, b.Path) })
	return slices.Clone(all) // without the spare capacity
}

// earlier returns the version whose ID begins with prefix or, for "", the one that the
// live version replaced.
func (v *snapshot) earlier(prefix string) (Version, error) {
	want := cmp.Or(strings.ToLower(prefix), v.Versions[0].Previous.String())
	found := slices.DeleteFunc(slices.Clone(v.Versions), func(version Version) bool {
		return !strings.HasPrefix(version.ID.String(), want) || v.manifests[version.ID] == nil
	})
	switch {
	case len(found) == 1:
		return found[0], nil
	case prefix == "":
		return Version{}, fail(ErrInvalid, "no version before %s is kept: edge publish --list shows all", v.Versions[0].ID.Short())
	}
	return Version{}, fail(ErrInvalid, "%d versions begin with %.80q: edge publish --list shows all", len(found), prefix)
}

// encode returns the blob of a manifest or state.
func encode(index any) ([]byte, Hash, error) {
	content, err := json.Marshal(index)
	if len(content) > IndexBytesMax {
		err = fail(ErrInvalid, "the list of files is larger than %d MiB: use shorter paths, or publish with --forget", IndexBytesMax>>20)
	}
	return content, sha256.Sum256(content), err
}
