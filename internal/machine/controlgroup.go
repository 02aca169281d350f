package machine

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// groupLimit returns the least memory that a control group of the process allows, 0 where
// none does. root is that of the file system.
func groupLimit(root fs.FS) int64 {
	text, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return 0
	}
	least := int64(0)
	for line := range strings.Lines(string(text)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, ok := strings.Cut(rest, ":")
		switch {
		case !ok:
		case controllers == "": // version 2
			least = lesser(least, limitsAbove(root, "sys/fs/cgroup", group, "memory.max", "memory.high"))
		case strings.Contains(","+controllers+",", ",memory,"):
			least = lesser(least, limitsAbove(root, "sys/fs/cgroup/memory", group, "memory.limit_in_bytes"))
		}
	}
	return least
}

// limitsAbove returns the least number in files of a group and those that it is in. In a
// container the group's path may be that of the host, of which there is only the end.
func limitsAbove(root fs.FS, top, group string, files ...string) (least int64) {
	for at := path.Join(top, group); strings.HasPrefix(at, top); at = path.Dir(at) {
		for _, file := range files {
			text, err := fs.ReadFile(root, path.Join(at, file))
			if err != nil {
				continue
			}
			// "max" is no number, and none is the largest that version 1 has.
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n < 1<<60 {
				least = lesser(least, n)
			}
		}
	}
	return least
}

// lesser returns the smaller of two limits, of which 0 is none.
func lesser(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
