package store

// verified.go tracks which bytes of a segment may be sent with sendfile, which verifies nothing. Their
// checksums must have been verified, and they must have stayed in the page cache since then.

import (
	"cmp"
	"os"
	"slices"
	"sync"
	"time"
)

// verifiedTTL limits how long a verification is valid. Another program, such as a backup, may reload
// evicted pages unnoticed.
const verifiedTTL = 10 * time.Minute

// verifiedSpans is a set of byte ranges. It takes 8 bytes for each body that was sent within
// verifiedTTL.
type verifiedSpans struct {
	mu    sync.Mutex
	spans []byteRange // sorted, not overlapping
}

type byteRange struct{ from, to int32 }

// overlapping returns the indexes of the spans that overlap a range; s.mu is held.
func (s *verifiedSpans) overlapping(from, to int64) (first, end int) {
	first, _ = slices.BinarySearchFunc(s.spans, from+1, func(at byteRange, off int64) int { return cmp.Compare(int64(at.to), off) })
	for end = first; end < len(s.spans) && int64(s.spans[end].from) < to; {
		end++
	}
	return first, end
}

func (s *verifiedSpans) has(from, to int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, end := s.overlapping(from, to)
	return i < end && int64(s.spans[i].from) <= from && to <= int64(s.spans[i].to)
}

func (s *verifiedSpans) add(from, to int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, end := s.overlapping(from, to)
	if i < end {
		from, to = min(from, int64(s.spans[i].from)), max(to, int64(s.spans[end-1].to))
	}
	s.spans = slices.Replace(s.spans, i, end, byteRange{int32(from), int32(to)})
}

// dropEvicted must be called before a read from the device. It drops the spans that have left the page
// cache and that the read may reload.
func (s *verifiedSpans) dropEvicted(f file, from, to int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	page := int64(os.Getpagesize())
	i, end := s.overlapping(from-page, to+page)
	kept := slices.DeleteFunc(s.spans[i:end], func(at byteRange) bool { return !f.cached(int64(at.from), int64(at.to-at.from)) })
	s.spans = slices.Delete(s.spans, i+len(kept), end)
}

// expireVerified drops the spans of all segments.
func (v *volume) expireVerified() {
	for _, seg := range v.segments.all() {
		seg.verifiedRanges.mu.Lock()
		seg.verifiedRanges.spans = nil
		seg.verifiedRanges.mu.Unlock()
	}
}
