package purge

// vector.go tracks which entries of each log in the cluster this node has.

import (
	"maps"
	"slices"
	"sort"
)

// outOfOrderMax limits the entries of one log that are tracked after a gap.
const outOfOrderMax = 4096

// numberSet is a set of entry numbers: all up to number, plus those in outOfOrder, which follow a gap.
type numberSet struct {
	number     uint64
	outOfOrder map[uint64]struct{}
}

func (r *numberSet) has(number uint64) bool {
	_, ok := r.outOfOrder[number]
	return ok || number <= r.number
}

// add inserts number. It reports false if number follows a gap and outOfOrder is full.
func (r *numberSet) add(number uint64) bool {
	switch {
	case r.has(number):
	case number == r.number+1:
		r.advanceTo(number)
	case len(r.outOfOrder) >= outOfOrderMax:
		return false
	default:
		if r.outOfOrder == nil {
			r.outOfOrder = map[uint64]struct{}{}
		}
		r.outOfOrder[number] = struct{}{}
	}
	return true
}

// advanceTo adds all numbers up to number, and then advances over any that directly follow in
// outOfOrder.
func (r *numberSet) advanceTo(number uint64) {
	if number <= r.number {
		return
	}
	maps.DeleteFunc(r.outOfOrder, func(n uint64, _ struct{}) bool { return n <= number })
	for r.number = number; len(r.outOfOrder) > 0; r.number++ {
		if _, ok := r.outOfOrder[r.number+1]; !ok {
			break
		}
		delete(r.outOfOrder, r.number+1)
	}
}

// checkpoint is the state of one log that the head saves: the position, the catch-up target that must
// be reached before the fence is lifted, and the time of the last purge.
type checkpoint struct {
	log                   Incarnation
	number, catchUpTarget uint64
	lastPurge             uint32 // minutes since 1970
}

// versionVector holds this node's position in every log.
type versionVector map[Incarnation]*numberSet

// getOrAdd returns the set for a log, and adds an empty one if there is none.
func (v versionVector) getOrAdd(log Incarnation) *numberSet {
	r := v[log]
	if r == nil {
		r = &numberSet{}
		v[log] = r
	}
	return r
}

// sourceIndex maps the entry numbers of one source log to local numbers. It is sorted by source number.
type sourceIndex struct{ entries []indexEntry }

type indexEntry struct{ number, localNumber uint64 }

func (s *sourceIndex) search(number uint64) (int, bool) {
	return slices.BinarySearchFunc(s.entries, number, func(p indexEntry, number uint64) int {
		switch {
		case p.number < number:
			return -1
		case p.number > number:
			return 1
		}
		return 0
	})
}

// add records an entry's local number. For a duplicate entry it keeps the first.
func (s *sourceIndex) add(number, localNumber uint64) {
	at, found := s.search(number)
	if !found {
		s.entries = slices.Insert(s.entries, at, indexEntry{number, localNumber})
	}
}

// drop removes an entry, if it is indexed under that local number.
func (s *sourceIndex) drop(number, localNumber uint64) {
	if at, found := s.search(number); found && s.entries[at].localNumber == localNumber {
		s.entries = slices.Delete(s.entries, at, at+1)
	}
}

// contiguousAfter returns the lowest number after which all entries up to upTo are present.
func (s *sourceIndex) contiguousAfter(upTo uint64) uint64 {
	at, found := s.search(upTo)
	if !found {
		return upTo
	}
	// Numbers are unique, so a range has no gap if its numbers and its indexes differ by the same
	// amount.
	first := sort.Search(at, func(i int) bool { return upTo-s.entries[i].number == uint64(at-i) })
	return s.entries[first].number - 1
}
