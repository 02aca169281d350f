package cache

// public_folders.go owns the memory of the folders in which a guest has got the same file as a visitor with cookies.
// It does no I/O, and calls no other part. Deciding who may start as a guest belongs in static_files.go.

import (
	"path"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/request/message"
)

const (
	// publicFolderTime is how long a proof lasts after the last file that has confirmed it.
	publicFolderTime = 7 * 24 * time.Hour
	// folderExceptionTime is how long a URL at which a guest got no static file is fetched with its cookies.
	folderExceptionTime = time.Hour
)

type publicFolders struct {
	stats *Stats

	mu struct {
		sync.Mutex
		proved     deadlines[struct{}] // by similarFilesHash
		exceptions deadlines[struct{}] // by URL
	}
}

// similarFilesHash hashes the host, the folder and the extension. It takes the whole folder, because private files
// often lie in a folder below that of the public files.
func similarFilesHash(r *message.Request) uint64 {
	folder, name := path.Split(r.Path())
	return xxh3.HashStringSeed(folder, xxh3.HashStringSeed(path.Ext(name), xxh3.HashString(r.Host)))
}

// covers reports whether the files that are similar to r's have proved public, and r's is no exception. url is the
// hash of r's URL.
func (p *publicFolders) covers(r *message.Request, url uint64) bool {
	similar, now := similarFilesHash(r), time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	_, proved := p.mu.proved.get(similar, now)
	_, excepted := p.mu.exceptions.get(url, now)
	return proved && !excepted
}

// prove records that guests get the files that are similar to r's.
func (p *publicFolders) prove(r *message.Request) {
	similar := similarFilesHash(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.proved.set(r.Route.Host, similar, struct{}{}, time.Now(), publicFolderTime) {
		p.stats.FoldersRefused.Add(1)
	}
}

// disprove undoes prove.
func (p *publicFolders) disprove(r *message.Request) {
	similar := similarFilesHash(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.proved.remove(similar)
}

// addException takes r's URL, which has this hash, out of its folder's proof.
func (p *publicFolders) addException(r *message.Request, url uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.exceptions.set(r.Route.Host, url, struct{}{}, time.Now(), folderExceptionTime) {
		p.stats.FoldersRefused.Add(1)
	}
}
