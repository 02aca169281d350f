package publish

// kept.go gives access to the files of earlier versions, for use as compression dictionaries.

import (
	"crypto/sha256"
	"io"
	"net/http"
	"slices"
	"strings"

	"edgecdn/publish/rules"
)

// keptFilesScanMax limits how many files KeptVersions.Find compares per version.
const keptFilesScanMax = 4096

// KeptVersions is a view of a site's kept versions. It never contacts another node.
type KeptVersions struct {
	site  *Site
	state *snapshot
}

// KeptVersions returns the versions of a host's site. It reports false while this node lacks the latest
// state, which may have removed files.
func (s *Sites) KeptVersions(host string) (KeptVersions, bool) {
	site, err := s.Site(host, false)
	if err != nil {
		return KeptVersions{}, false
	}
	site.mu.Lock()
	defer site.mu.Unlock()
	v := site.currentState.Load()
	return KeptVersions{site, v}, len(site.pendingHeads) == 0 && !site.unavailableHead.after(v.head) && !site.expired()
}

// ServedFile returns the live or retained file with exactly this path.
func (k KeptVersions) ServedFile(path string) (File, bool) {
	found, ok := k.state.resolve(path)
	return found.File, ok && found.File.Path == path
}

// Find returns a file of a kept version that has the hash, and whose path has the prefix and suffix.
func (k KeptVersions) Find(h Hash, prefix, suffix string) (File, bool) {
	for _, version := range k.state.Versions {
		m := k.state.manifests[version.ID]
		if m == nil {
			continue
		}
		first, _ := slices.BinarySearchFunc(m.Files, prefix, func(f File, name string) int { return strings.Compare(f.Path, name) })
		for _, f := range m.Files[first:min(len(m.Files), first+keptFilesScanMax)] {
			rest, ok := strings.CutPrefix(f.Path, prefix)
			if !ok {
				break
			}
			if f.Hash == h && strings.HasSuffix(rest, suffix) && !f.isHostConfig() {
				return f, true
			}
		}
	}
	return File{}, false
}

// Hides reports whether _redirects prevents clients from fetching f. The path of f must not need
// escaping.
func (k KeptVersions) Hides(f File, scheme, host string) bool {
	set := k.state.live().parsedRules.Load()
	if set == nil || set.PathTooCostly(f.Path) {
		return k.state.live().Rules
	}
	r := Request{Path: f.Path, URL: rules.URL{Scheme: scheme, Host: host, Path: "/" + f.Path}}
	if _, served := k.ServedFile(f.Path); served {
		found := k.state.lookUp(r, set)
		return found.Status != http.StatusOK || found.File.Path != f.Path
	}
	match, matched := set.Redirect(r.URL)
	_, hidden := k.state.hidingRule(f, rules.Match{}, r.URL, set)
	return hidden || matched && (match.Force || !match.Pattern)
}

// Read returns a whole file from this node's disk, and checks its hash.
func (k KeptVersions) Read(f File) ([]byte, error) {
	r, err := k.site.readLocal(f.Hash, 0, f.Size)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }() // read only
	content := make([]byte, f.Size)
	if _, err := io.ReadFull(r, content); err != nil || sha256.Sum256(content) != f.Hash {
		return nil, fail(ErrUnavailable, "file %s is damaged", f.Hash.Short())
	}
	return content, nil
}

// PathsWithNewContent returns the paths of those files whose bytes the live version has under no path.
func (s *Site) PathsWithNewContent(files []File) (paths []string) {
	known := map[Hash]bool{}
	v := s.currentState.Load()
	if live := v.manifests[v.liveID()]; live != nil {
		for _, f := range live.Files {
			known[f.Hash] = true
		}
	}
	for _, f := range files {
		if !known[f.Hash] {
			paths = append(paths, f.Path)
		}
	}
	return paths
}
