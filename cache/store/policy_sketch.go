package store

import "math/bits"

// A sketch is a count-min sketch of recent requests: four rows of 4-bit counters in one table. All
// counters are halved whenever added reaches window.
type sketch struct {
	table               []uint64 // 16 counters per word
	additionsPerHalving int64    // the value of additions that triggers a halving
	additions           int64
	countingSince       int64 // the clock at which counting effectively began, adjusted for halvings
}

// sketchBytesMin lets even a small tier track several thousand keys.
const sketchBytesMin = 64 << 10

func newSketch(bytes int64) *sketch {
	words := max(sketchBytesMin, bytes) / 8
	words = 1 << (bits.Len64(uint64(words)) - 1)
	return &sketch{table: make([]uint64, words), additionsPerHalving: 8 * words}
}

// counter returns the word and the shift of the key's counter in a row. The key is already a good hash,
// so each row only mixes it with a different constant.
func (s *sketch) counter(key uint64, row int) (word *uint64, shift uint) {
	h := (key ^ uint64(row+1)*0x9e3779b97f4a7c15) * 0xbf58476d1ce4e5b9
	h ^= h >> 32
	return &s.table[h&uint64(len(s.table)-1)], uint(h>>58) & 15 * 4
}

// add counts one request for key. now is the request clock.
func (s *sketch) add(key uint64, now int64) {
	for row := range 4 {
		word, shift := s.counter(key, row)
		if *word>>shift&15 < 15 {
			*word += 1 << shift
		}
	}
	if s.additions++; s.additions >= s.additionsPerHalving {
		s.halve(now)
	}
}

func (s *sketch) halve(now int64) {
	for i := range s.table {
		s.table[i] = s.table[i] >> 1 & 0x7777777777777777
	}
	s.additions /= 2
	s.countingSince = now - (now-s.countingSince)/2
}

// estimate returns the key's count, at most 15. Collisions may make it too high.
func (s *sketch) estimate(key uint64) int64 {
	least := uint64(15)
	for row := range 4 {
		word, shift := s.counter(key, row)
		least = min(least, *word>>shift&15)
	}
	return int64(least)
}
