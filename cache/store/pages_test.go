package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"unsafe"

	"edgecdn/internal/unit"
)

// EachPageSize runs a test with every page size of Linux on amd64 and arm64 that this kernel can imitate.
// With -short it uses only the real one.
func EachPageSize(t *testing.T, test func(t *testing.T, pageBytes int)) {
	for _, pageBytes := range []int{4 << 10, 16 << 10, 64 << 10} {
		if pageBytes == os.Getpagesize() || pageBytes > os.Getpagesize() && !testing.Short() {
			t.Run(fmt.Sprintf("%dKiB pages", pageBytes>>10), func(t *testing.T) { test(t, pageBytes) })
		}
	}
}

// UsePageSize makes an unused tier behave as on a kernel with that page size, where madvise rounds its
// length up to whole pages. It fails the test if a released range is unaligned or leaves its slot.
func (m *Memory) UsePageSize(t testing.TB, pageBytes int) *Memory {
	s := newSlabs(pageBytes)
	s.dropPages = func(pages []byte) {
		offset, length := s.offsetInChunk(pages), s.wholePages(len(pages))
		if offset%pageBytes != 0 || length != len(pages) || length > cap(pages) { // the capacity ends with the slot
			t.Errorf("released %d bytes at offset %d, with %d left in the slot; want whole pages of one slot", len(pages), offset, cap(pages))
		}
		dropPages(unsafe.Slice(&pages[0], min(length, chunkBytes-offset)))
	}
	m.slabs = s
	return m
}

// UsePageSize calls Memory.UsePageSize.
func (t *Tiered) UsePageSize(tb testing.TB, pageBytes int) { t.memory.UsePageSize(tb, pageBytes) }

func (s *slabs) offsetInChunk(b []byte) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, chunk := range s.chunks {
		if offset := uintptr(unsafe.Pointer(&b[0])) - uintptr(unsafe.Pointer(&chunk[0])); offset < chunkBytes {
			return int(offset)
		}
	}
	panic("the bytes are in no chunk")
}

// Evictions and shrinking return pages to the kernel while their neighbours are in use.
func TestReleasedPagesLeaveOtherBodiesIntact(t *testing.T) {
	EachPageSize(t, func(t *testing.T, pageBytes int) {
		m, hasher := benchMemory(t, 8*unit.MiB).UsePageSize(t, pageBytes), NewHasher(1)
		drop, drops := m.slabs.dropPages, 0
		m.slabs.dropPages = func(pages []byte) { drops++; drop(pages) }
		random, hits := rand.New(rand.NewPCG(1, 2)), 0
		for range 4000 {
			i := random.IntN(1 + random.IntN(900))
			key, body := hasher.Key(fmt.Sprint(i)), bytes.Repeat([]byte{byte(1 + i%200)}, 5000+i*7919%(30_000<<(i%4)))
			s, ok := m.Lookup(key)
			if !ok {
				put(t, m, key, body)
				continue
			}
			if hits++; !bytes.Equal(s.Bytes(), body) {
				t.Fatalf("a body of %d bytes has %d zeros, want none", len(body), bytes.Count(s.Bytes(), []byte{0}))
			}
			s.Close()
		}
		if hits < 500 || drops < 100 {
			t.Errorf("%d hits and %d released ranges, want at least 500 and 100", hits, drops)
		}
		if resident := m.slabs.residentBytes.Load(); resident%int64(pageBytes) != 0 {
			t.Errorf("%d bytes count as resident, want whole pages", resident)
		}
	})
}

// A body takes less than twice its size, even if a page is larger than that.
func TestLargePagesWasteLittle(t *testing.T) {
	EachPageSize(t, func(t *testing.T, pageBytes int) {
		m, hasher := benchMemory(t, 64*unit.MiB).UsePageSize(t, pageBytes), NewHasher(1)
		for _, size := range []int{100, 16 << 10, 16<<10 + 1, 22_000, 32 << 10, 32<<10 + 1, 64<<10 + 1} {
			key := hasher.Key(fmt.Sprint(size))
			put(t, m, key, make([]byte, size))
			if got := m.index.find(key).bodyMemory(); got < int64(size) || got >= 2*int64(size) {
				t.Errorf("a body of %d bytes takes %d, want at least its size and less than twice that", size, got)
			}
		}
	})
}
