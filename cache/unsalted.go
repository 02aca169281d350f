package cache

import (
	"strings"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
)

// saltTags precede the salts in a key, in this order: that of its Vary marker, that of its manifest, and that of the
// response of which it is a compressed copy.
var saltTags = [...]string{"\nvary", "\nslice", "\ncoded"}

// Unsalted is the store's Config.Unsalted. It hashes a key without its salts. A keyed header whose name begins like
// a tag is mistaken for one, which affects only when a full disk stores the response.
func Unsalted(h store.Hasher, key string) store.Hash {
	for _, tag := range saltTags {
		before, after, _ := strings.Cut(key, tag)
		if len(after) >= policy.SaltBytes {
			h = h.Domain(h.Sum(key[:len(before)+len(tag)]))
			key = after[policy.SaltBytes:]
		}
	}
	return h.Key(key).Hash
}
