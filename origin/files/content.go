package files

// content.go reads what is in a file: which bytes, for its entity tag, and whether they
// are text in UTF-8. Both are the same on every node that has the file, whatever its
// time and place on the disk.

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/internal/textfile"
)

const (
	// readMax bounds the files that are read whole for their tag. Those of larger ones are
	// made of size and time, which tools that copy files keep.
	hashSizeMax = 64 << 20
	// contentsMax bounds the files of which the content is remembered.
	contentCacheMax = 16384
)

// content is what is remembered of a file.
type contentInfo struct {
	tag  string // without quotes
	utf8 bool
}

// version tells a file as it is from what it was.
type fileVersion struct {
	device, inode, size, modified, changed int64
}

func versionOf(info fs.FileInfo) (fileVersion, bool) {
	sys, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return fileVersion{}, false
	}
	return fileVersion{int64(sys.Dev), int64(sys.Ino), info.Size(), info.ModTime().UnixNano(), sys.Ctim.Nano()}, true
}

// contents remembers files by their versions.
type contentCache struct {
	mu      sync.Mutex
	entries map[fileVersion]contentInfo
}

// of reads a file, or remembers it. What has been written in the last second is not
// remembered, as it may be written again within one tick of its clock.
func (c *contentCache) get(f *os.File, info fs.FileInfo, now time.Time) (contentInfo, error) {
	key, ok := versionOf(info)
	if ok {
		c.mu.Lock()
		known, found := c.entries[key]
		c.mu.Unlock()
		if found {
			return known, nil
		}
	}
	found, err := scanFile(f, info)
	if err != nil || !ok || recentlyModified(info, now) || now.UnixNano()-key.changed < int64(time.Second) {
		return found, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[fileVersion]contentInfo{}
	}
	for old := range c.entries { // any
		if len(c.entries) < contentCacheMax {
			break
		}
		delete(c.entries, old)
	}
	c.entries[key] = found
	return found, nil
}

// settling says whether a file was changed so lately that it may change again unseen.
func recentlyModified(info fs.FileInfo, now time.Time) bool {
	return now.Sub(info.ModTime()) < time.Second
}

// read looks at the whole file, or, where that is large, at nothing of it.
func scanFile(f *os.File, info fs.FileInfo) (contentInfo, error) {
	if info.Size() > hashSizeMax {
		return contentInfo{tag: fmt.Sprintf("%x-%x", info.Size(), info.ModTime().Unix())}, nil
	}
	hash, text := xxh3.New(), textfile.Charset{}
	buf := make([]byte, min(info.Size()+1, 64<<10))
	for off := int64(0); ; {
		n, err := f.ReadAt(buf, off)
		_, _ = hash.Write(buf[:n]) // never fails
		_, _ = text.Write(buf[:n])
		off += int64(n)
		if err == io.EOF {
			sum := hash.Sum128().Bytes()
			return contentInfo{tag: fmt.Sprintf("%x", sum[:]), utf8: text.UTF8()}, nil
		}
		if err != nil {
			return contentInfo{}, err
		}
	}
}
