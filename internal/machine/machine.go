// Package machine reports the cores and memory that this process may use, within the limits of
// its control groups. Default limits are derived from them.
package machine

import (
	"cmp"
	"io/fs"
	"runtime"
	"strconv"
	"strings"
)

// assumedMemory is used if the system does not report its memory.
const assumedMemory = 4 << 30

// Cores returns the number of usable cores. It follows CPU quotas, affinity and GOMAXPROCS.
func Cores() int { return runtime.GOMAXPROCS(0) }

// Memory returns the machine's memory in bytes, or the control group's limit if that is lower.
// It reads several files.
func Memory() int64 { return FindGroup().Memory() }

// Memory returns the machine's memory in bytes, or Limit if that is lower.
func (g Group) Memory() int64 {
	if g.Limit > 0 && (g.physical == 0 || g.Limit < g.physical) {
		return g.Limit
	}
	return cmp.Or(g.physical, assumedMemory)
}

// readFields parses lines that begin with a name and a number. An unreadable file has none.
func readFields(root fs.FS, file string) map[string]int64 {
	text, _ := fs.ReadFile(root, file)
	fields := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) >= 2 {
			fields[words[0]], _ = strconv.ParseInt(words[1], 10, 64)
		}
	}
	return fields
}
