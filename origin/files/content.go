package files

// content.go scans a file to compute its ETag and to detect UTF-8 text. For files up to hashSizeMax,
// both depend only on the content, so they are the same on every node.

import (
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/internal/textfile"
)

const (
	// hashSizeMax is the largest file whose content is hashed for its ETag. Larger files get an ETag
	// from their size and modification time, which copying tools can preserve.
	hashSizeMax = 64 << 20
	// contentCacheMax limits the entries of a contentCache for each class of size.
	contentCacheMax = 16384
)

// sizeClassEnds divides files by the cost of a scan, so that many small files do not displace a large file.
var sizeClassEnds = [...]int64{16 << 10, 256 << 10, 4 << 20, hashSizeMax}

// contentInfo is the result of scanning a file.
type contentInfo struct {
	etag   string // the ETag, without quotes
	isUTF8 bool
}

// fileVersion identifies a file, and changes when the file is modified.
type fileVersion struct {
	device, inode, size, mtime, ctime int64
}

func versionOf(info fs.FileInfo) (fileVersion, bool) {
	sys, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return fileVersion{}, false
	}
	return fileVersion{int64(sys.Dev), int64(sys.Ino), info.Size(), info.ModTime().UnixNano(), sys.Ctim.Nano()}, true
}

// contentCache caches contentInfo by file version.
type contentCache struct {
	mu      sync.Mutex
	classes [len(sizeClassEnds)]map[fileVersion]contentInfo
}

// get returns a file's contentInfo from the cache, or scans the file. A file that changed in the last
// second is not cached, because it could change again within one timestamp tick.
func (c *contentCache) get(f io.ReaderAt, info fs.FileInfo, now time.Time) (contentInfo, error) {
	key, ok := versionOf(info)
	class, _ := slices.BinarySearch(sizeClassEnds[:], info.Size())
	if !ok || class == len(sizeClassEnds) { // a file over hashSizeMax is not read
		return scanFile(f, info)
	}
	c.mu.Lock()
	known, isKnown := c.classes[class][key]
	c.mu.Unlock()
	if isKnown {
		return known, nil
	}
	found, err := scanFile(f, info)
	if err != nil || recentlyModified(info, now) || now.UnixNano()-key.ctime < int64(time.Second) {
		return found, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.classes[class] == nil {
		c.classes[class] = map[fileVersion]contentInfo{}
	}
	entries := c.classes[class]
	for old := range entries { // evict arbitrary entries
		if len(entries) < contentCacheMax {
			break
		}
		delete(entries, old)
	}
	entries[key] = found
	return found, nil
}

// recentlyModified reports whether a file was modified so recently that another write might not change
// its timestamp.
func recentlyModified(info fs.FileInfo, now time.Time) bool {
	return now.Sub(info.ModTime()) < time.Second
}

// scanFile hashes the file and checks whether it is UTF-8. A file over hashSizeMax is not read; its
// ETag comes from its size and modification time.
func scanFile(f io.ReaderAt, info fs.FileInfo) (contentInfo, error) {
	if info.Size() > hashSizeMax {
		return contentInfo{etag: fmt.Sprintf("%x-%x", info.Size(), info.ModTime().Unix())}, nil
	}
	hash, text := xxh3.New(), textfile.UTF8Detector{}
	buf := make([]byte, min(info.Size()+1, 64<<10))
	for off := int64(0); ; {
		n, err := f.ReadAt(buf, off)
		_, _ = hash.Write(buf[:n]) // never fails
		_, _ = text.Write(buf[:n])
		off += int64(n)
		if err == io.EOF {
			sum := hash.Sum128().Bytes()
			return contentInfo{etag: fmt.Sprintf("%x", sum[:]), isUTF8: text.UTF8()}, nil
		}
		if err != nil {
			return contentInfo{}, err
		}
	}
}
