package machine

import (
	"testing"
	"testing/fstest"
)

func TestGroupLimit(t *testing.T) {
	for name, tt := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"none":                     {map[string]string{}, 0},
		"version 2":                {map[string]string{"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/memory.max": "max\n", "sys/fs/cgroup/a/memory.max": "5000\n"}, 5000},
		"version 2 in a container": {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "7000\n", "sys/fs/cgroup/memory.high": "6000\n"}, 6000},
		"version 1": {map[string]string{"proc/self/cgroup": "5:cpu,cpuacct:/x\n4:memory:/docker/1234\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9000\n", "sys/fs/cgroup/cpu/memory.limit_in_bytes": "1\n"}, 9000},
		"version 1 without a limit": {map[string]string{"proc/self/cgroup": "4:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, 0},
	} {
		root := fstest.MapFS{}
		for file, text := range tt.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := findGroup(root).Limit; got != tt.want {
			t.Errorf("%s: %d, want %d", name, got, tt.want)
		}
	}
}

func TestMemoryAndUse(t *testing.T) {
	const meminfo = "MemTotal:       100 kB\nMemFree:  1 kB\n"
	for name, tt := range map[string]struct {
		files                 map[string]string
		memory, used, sockets int64
	}{
		"unknown":                   {nil, assumedMemory, 0, 0},
		"no group":                  {map[string]string{"proc/meminfo": meminfo}, 102400, 0, 0},
		"group larger than machine": {map[string]string{"proc/meminfo": meminfo, "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "200000\n"}, 102400, 0, 0},
		"version 2, limit of the parent": {map[string]string{"proc/meminfo": meminfo, "proc/self/cgroup": "0::/a/b\n",
			"sys/fs/cgroup/a/memory.max": "16000\n", "sys/fs/cgroup/a/b/memory.stat": "anon 7\n",
			"sys/fs/cgroup/a/memory.stat": "anon 1000\nfile 9000\nsock 200\nshmem 30\nslab_reclaimable 5000\nslab_unreclaimable 4\n"}, 16000, 1234, 200},
		"version 1, full of caches": {map[string]string{"proc/self/cgroup": "4:memory:/\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "16000\n", "sys/fs/cgroup/memory/memory.kmem.usage_in_bytes": "8000\n",
			"sys/fs/cgroup/memory/memory.stat": "total_cache 7000\ntotal_rss 200\ntotal_shmem 30\n"}, 16000, 1230, 0},
	} {
		root := fstest.MapFS{}
		for file, text := range tt.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		used, sockets := findGroup(root).Used()
		if memory := findGroup(root).Memory(); memory != tt.memory || used != tt.used || sockets != tt.sockets {
			t.Errorf("%s: %d of %d bytes and %d in sockets, want %d of %d and %d", name, used, memory, sockets, tt.used, tt.memory, tt.sockets)
		}
	}
}

func TestAvailable(t *testing.T) {
	for meminfo, want := range map[string]int64{
		"MemTotal: 100 kB\n":                    -1,
		"MemAvailable: 0 kB\n":                  0,
		"MemFree: 1 kB\nMemAvailable: 30 kB\n":  30 << 10,
		"MemAvailable: 30 kB\nSwapFree: 5 kB\n": 35 << 10,
	} {
		root := fstest.MapFS{"proc/meminfo": {Data: []byte(meminfo)}}
		if got := findGroup(root).Available; got != want {
			t.Errorf("%q: %d bytes are available, want %d", meminfo, got, want)
		}
	}
}

// A machine reports somewhat less memory than it is sold with.
func TestWindow(t *testing.T) {
	const kib, mib = 1 << 10, 1 << 20
	for memory, want := range map[int64]int{
		470 * mib: 768 * kib, 970 * mib: mib, 1024 * mib: mib, 1950 * mib: 2 * mib, 3800 * mib: 4 * mib, 1 << 40: 4 * mib,
	} {
		if got := Window(memory, 768*kib, 4*mib); got != want {
			t.Errorf("with %d MiB the window is %d KiB, want %d", memory/mib, got/kib, want/kib)
		}
	}
}
