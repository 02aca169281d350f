package store

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"edgecdn/internal/unit"
)

// Config sets the sizes of the tiers and the directories of the disk tier.
type Config struct {
	// The memory cache.
	Memory MemoryConfig `yaml:"memory"`
	// Disk cache directories, ideally one per device. `[]` disables the disk cache: a body over 1 MiB is then
	// cached only for range requests. Adding or removing a directory requires a restart. Default: `cache` in the data directory.
	Disk []DiskConfig `yaml:"disk"`

	// Prepare decodes a Meta into the value that lookups return (the decoded response), and reports how
	// many bytes that value holds in addition to the Meta. The value may refer to Header. Prepare is
	// called once for each Meta that enters memory, and for each object returned from disk unless its
	// head is cached. Package node sets it; it is not part of the configuration file.
	Prepare func(*Meta) (value any, bytes int64, err error) `yaml:"-"`
	// Unsalted, if set, returns the hash by which admission to disk recognises a key. A key with a salt changes
	// whenever its marker or manifest is evicted, and would never count as requested before. Package node sets it.
	Unsalted func(h Hasher, key string) Hash `yaml:"-"`
}

// MemoryConfig bounds the memory tier.
type MemoryConfig struct {
	// Size of the memory cache, including headers, keys, the index and fetches in flight. Reducing the size evicts
	// objects immediately. Default: 256MiB.
	Bytes unit.Bytes `yaml:"bytes"`
}

// DiskConfig is one directory of the disk tier.
type DiskConfig struct {
	// Cache directory, created if missing and used by one process at a time. If the directory's device fails, the
	// node logs an error, runs without the directory, and keeps trying to use it again. The directory then starts
	// empty.
	Path string `yaml:"path"`
	// Maximum size of the cache directory; less is used if the file system lacks space. Reducing the size evicts the
	// oldest objects. Default: 10GiB.
	Bytes unit.Bytes `yaml:"bytes"`
	// Maximum bytes written per second, to reduce device wear. Above this rate, new objects are not
	// written to disk. Default: unlimited.
	WriteRate unit.Bytes `yaml:"write_rate"`
}

// Size limits of the tiers. A tier below its minimum could not hold one segment.
const (
	MemoryBytesMin = 8 * unit.MiB
	diskBytesMin   = 64 * unit.MiB
	tierBytesMax   = 1024 * unit.TiB
	disksMax       = 64
)

// WithDefaults returns the configuration with defaults for unset sizes. It adds no default directory;
// the caller does that.
func (c Config) WithDefaults() Config {
	c.Memory.Bytes = cmp.Or(c.Memory.Bytes, 256*unit.MiB)
	c.Disk = slices.Clone(c.Disk)
	for i := range c.Disk {
		c.Disk[i].Bytes = cmp.Or(c.Disk[i].Bytes, 10*unit.GiB)
	}
	return c
}

// Validate reports every invalid setting with its path in this struct. It opens no files.
func (c Config) Validate(report func(path, problem string)) {
	checkRange := func(path string, value, minimum unit.Bytes) {
		if value != 0 && (value < minimum || value > tierBytesMax) {
			report(path, fmt.Sprintf("%v is out of range: use %v to %v", value, minimum, tierBytesMax))
		}
	}
	checkRange("memory.bytes", c.Memory.Bytes, MemoryBytesMin)
	if len(c.Disk) > disksMax {
		report("disk", fmt.Sprintf("too many directories (%d): the limit is %d", len(c.Disk), disksMax))
		return
	}
	for i, disk := range c.Disk {
		at := fmt.Sprintf("disk[%d]", i)
		checkRange(at+".bytes", disk.Bytes, diskBytesMin)
		if disk.Path == "" {
			report(at+".path", "is missing: name a directory, such as ./data/cache")
			continue
		}
		for k, other := range c.Disk[:i] {
			if other.Path != "" && pathsOverlap(disk.Path, other.Path) {
				report(at+".path", fmt.Sprintf("%q and disk[%d].path %q are the same or nested: use separate directories", disk.Path, k, other.Path))
			}
		}
	}
}

// pathsOverlap reports whether a and b are the same directory, or one contains the other.
func pathsOverlap(a, b string) bool {
	a, b = filepath.Clean(a)+"/", filepath.Clean(b)+"/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}
