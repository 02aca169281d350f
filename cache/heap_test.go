package cache

import (
	"fmt"
	"runtime"
	"testing"

	"edgecdn/cache/store"
	"edgecdn/request/message"
)

// heapPerObjectMax is the heap budget for the index entry, key and header of a 1 kB object. The first
// hit adds a header block.
const heapPerObjectMax = 1200

// An object with the headers of a typical page uses at most heapPerObjectMax bytes of heap.
func TestHeapPerObjectIsWithinBudget(t *testing.T) {
	st, err := store.Open(store.Config{Memory: store.MemoryConfig{Bytes: 256 << 20}, Prepare: Prepare}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	header := freshResponse([]message.Field{
		{"cache-control", "public, max-age=3600"}, {"content-type", "text/html; charset=utf-8"}, {"date", "Fri, 18 Dec 2026 23:39:26 GMT"},
		{"etag", `"5f3c-61a2b3c4d5e6f"`}, {"last-modified", "Thu, 17 Dec 2026 08:00:00 GMT"}, {"server", "nginx"}, {"vary", "Accept-Encoding"}, {"x-frame-options", "DENY"},
	}).Encode()
	const objects = 20_000
	before := liveHeap()
	body := make([]byte, 1000)
	for i := range objects {
		key := st.Hasher().Key(fmt.Sprint("https://www.example.com/shop/shoes/", i))
		meta := store.Meta{Length: int64(len(body)), Header: header, Groups: make([]uint64, 4)}
		w, err := st.Create(key, meta)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(body); err != nil {
			t.Fatal(err)
		}
		s, err := w.Commit(meta)
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
	}
	each := (liveHeap() - before) / objects
	t.Logf("%d bytes of heap for an object", each)
	if each > heapPerObjectMax {
		t.Errorf("an object takes %d bytes of the heap, want %d at most", each, heapPerObjectMax)
	}
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // frees objects that survive one cycle
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
