package store

import "github.com/zeebo/xxh3"

// Hasher computes the hashes of one store. Its random seed is chosen when the store is created, and
// saved on disk.
type Hasher struct{ seed uint64 }

// NewHasher returns a Hasher with the given seed.
func NewHasher(seed uint64) Hasher { return Hasher{seed} }

// Key hashes a cache key. The Key refers to text without copying it.
func (h Hasher) Key(text string) Key {
	sum := xxh3.HashString128Seed(text, h.seed)
	return Key{Hash{sum.Hi, sum.Lo}, text}
}

// Sum hashes the target of a purge: a URL, host or group.
func (h Hasher) Sum(text string) uint64 { return xxh3.HashStringSeed(text, h.seed) }

// Domain returns a Hasher whose sums are independent of those of h and of other domains, so that equal
// names of different kinds have different hashes.
func (h Hasher) Domain(n uint64) Hasher { return Hasher{h.seed ^ n*0x9E3779B97F4A7C15} }
